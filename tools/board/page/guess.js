// The choices of a lesson's question. What was chosen belongs to this tab, and outlives a reload.
// Once the step has begun, its result may be in sight: a choice then stands, and one that is made so
// late is not praised.

import {make, setText} from "./dom.js";

export class Guess {
  constructor(choices, verdict) {
    this._choices = choices;
    this._verdict = verdict;
    this._drawn = "";
    this._chosen = null; // {step, index, isLate}
    this._hasBegun = false;
    try {
      this._chosen = JSON.parse(sessionStorage.getItem("guess"));
    } catch {
      // The browser remembers nothing.
    }
  }

  forget() {
    this._remember(null);
  }

  show(playing, hasBegun) {
    this._hasBegun = hasBegun;
    const {lesson, choices, right, done} = playing;
    const step = `${lesson} ${playing.step}`;
    if (JSON.stringify([step, choices]) !== this._drawn) {
      this._drawn = JSON.stringify([step, choices]);
      this._choices.replaceChildren(...choices.map((choice, index) => {
        const button = make("button", "", choice);
        button.onclick = () => {
          if (!this._hasBegun || this._chosen?.step !== step) {
            this._remember({step, index, isLate: this._hasBegun});
            this._showChosen(index);
          }
        };
        return button;
      }));
    }
    const chosen = this._chosen?.step === step ? this._chosen.index : -1;
    this._showChosen(chosen);
    this._choices.hidden = done || !choices.length;
    this._verdict.classList.toggle("right", chosen === right);
    setText(this._verdict, done && choices.length
      ? verdictOn(choices[chosen], choices[right], this._chosen?.isLate) : "");
  }

  _showChosen(chosen) {
    [...this._choices.children].forEach((button, index) => {
      const isRuledOut = this._hasBegun && chosen >= 0 && index !== chosen;
      button.setAttribute("aria-pressed", String(index === chosen));
      button.setAttribute("aria-disabled", String(isRuledOut));
      button.title = isRuledOut ? "Para cambiar tu predicción, pulsa «Repetir»." : "";
    });
  }

  _remember(chosen) {
    this._chosen = chosen;
    try {
      sessionStorage.setItem("guess", JSON.stringify(chosen));
    } catch {
      // It lasts until the page is reloaded.
    }
  }
}

function verdictOn(said, right, isLate) {
  if (said === right && !isLate) {
    return `✓ Acertaste: «${right}».`;
  }
  return `${said ? `Dijiste «${said}». ` : ""}La respuesta es «${right}».`;
}
