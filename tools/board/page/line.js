// The line above the diagram: the most important of what there is to say now.

import {make, setText} from "./dom.js";

const ANSWER_MS = 12_000; // unless there is something new before
const QUICK_S = 2; // a longer wait shows its seconds
const KINDS = ["alone", "error", "answer", "refusal", "notice"]; // the first one wins

export class Line {
  constructor(element) {
    this._element = element;
    this._said = {};
    this._timer = 0;
    this._ticker = 0;
    this._seconds = make("span"); // since the button was pressed
    this._seconds.setAttribute("aria-hidden", "true"); // a screen reader would read out each one
  }

  // A button was pressed: until its answer.
  begin(name) {
    this._answer(`${name}…`, "");
    const start = performance.now();
    this._ticker = setInterval(() => {
      const seconds = Math.round((performance.now() - start) / 1000);
      if (seconds >= QUICK_S && this._element.className === "answer") {
        setText(this._seconds, ` ${seconds} s`);
        this._element.append(this._seconds);
      }
    }, 1000);
  }

  // The board's answer to a button, for a while.
  answer(text, isError = false) {
    this._answer(isError ? "" : text, isError ? text : "");
    this._timer = setTimeout(() => this._answer("", ""), ANSWER_MS);
  }

  _answer(answer, error) {
    clearTimeout(this._timer);
    clearInterval(this._ticker);
    this._said.error = error;
    this.say("answer", answer);
  }

  // Until it is said otherwise.
  say(kind, text) {
    if (["refusal", "notice"].includes(kind) && text && text !== this._said[kind]) {
      this._said.answer = "";
    }
    this._said[kind] = text;
    const shown = KINDS.find((each) => this._said[each]) ?? "title";
    const words = this._said[shown] ?? "RabbitMQ en vivo";
    this._element.className = shown;
    if (kind === "answer" || this._element.firstChild?.textContent !== words) {
      setText(this._element, words);
    }
  }
}
