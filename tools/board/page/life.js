// The life of the message that was chosen: its steps with their times, and why it is where it is.

import {make} from "./dom.js";
import {lookOf, sign, stateWord, tagOf} from "./dot.js";
import {clock, duration} from "./format.js";
import {keyCap} from "./keys.js";
import {newsLine} from "./news.js";

export class Life {
  // onMoment(n): the step with this number was chosen.
  constructor(element, log, {onClose, onMoment}) {
    this._element = element;
    this._log = log;
    this._onMoment = onMoment;
    this._close = make("button", "close", "Cerrar");
    this._close.type = "button";
    this._close.append(keyCap("esc"));
    this._close.addEventListener("click", onClose);
    this._drawn = "";
  }

  // Until the entry with the number n.
  show(copy, n) {
    const steps = copy ? this._log.lifeOf(copy, n) : [];
    const drawn = steps.map((step) => step.n).join();
    this._element.hidden = !steps.length;
    if (steps.length && drawn !== this._drawn) {
      this._draw(steps);
    }
    this._drawn = drawn;
  }

  _draw(steps) {
    const list = make("ol", "steps");
    steps.forEach((step, index) => list.append(this._item(step, steps[index - 1])));
    list.lastChild.setAttribute("aria-current", "step");
    const head = newsLine(steps.at(-1));
    head.append(this._close);
    this._element.replaceChildren(head, list);
    list.scrollLeft = list.scrollWidth;
  }

  _item(step, before) {
    const button = make("button");
    button.type = "button";
    button.title = step.why;
    const time = before ? `+${duration(Math.max(0, step.at - before.at))}` : clock(step.at);
    button.append(sign(lookOf(step)), make("span", "what", whatOf(step, before)),
      make("time", "", time));
    button.addEventListener("click", () => this._onMoment(step.n));
    const item = make("li");
    item.append(button);
    return item;
  }
}

function whatOf(step, before) {
  if (step.word) {
    return step.word;
  }
  if (before?.place === step.place && before.state === step.state) {
    return "sigue";
  }
  return [stateWord(step), tagOf(step)].filter(Boolean).join(", ");
}
