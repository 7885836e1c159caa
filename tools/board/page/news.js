// The sentence for the whole class: what has just happened, and why. What is unusual stays longer.

import {make, sentence} from "./dom.js";
import {labelOf, lookOf, sign} from "./dot.js";

const WEIGHTS = {published: 1, queued: 1, held: 1, done: 2, waiting: 4, gone: 3, failed: 3, dead: 5,
  lost: 5};
const WEIGHT_RETURNED = 5; // without an ack, or by a person
const WEIGHT_RETRIED = 4;
const WEIGHT_AWAITED = 2.5; // it waits for a consumer that was here and is away
const SAME_CLICK_S = 2;
const WEIGHT_REMARK = 0.5; // about a message that stays where it is
const MS_PER_WEIGHT = 1200;
const MIN_SHOWN_MS = 700; // for a sentence, unless a weightier one comes
const FOLLOW_MS = 1500; // until the same message may go on

export class News {
  // onShown(step) is called when the sentence changes.
  constructor(element, onShown) {
    this._onShown = onShown;
    this._element = element;
    this._beginning = "";
    this._step = null; // the one that is told
    this._weight = 0;
    this._since = 0;
    this._next = null; // the weightiest of those that came too early, and of these the last
    this._timer = 0;
    this._state = "";
    this._isAway = new Map(); // the place of a queue that has had a consumer -> whether it has none
    this._draw();
  }

  noteConsumers({programs}) {
    this._isAway.forEach((_, place) => this._isAway.set(place, true));
    for (const {queue} of programs.filter(({role, gone}) => role === "consumer" && !gone)) {
      this._isAway.set(`queue:${queue}`, false);
    }
  }

  add(step, isRemark) {
    const weight = isRemark ? WEIGHT_REMARK
      : Math.max(weightOf(step), this._isAway.get(step.place) ? WEIGHT_AWAITED : 0);
    if (this._weight === WEIGHT_AWAITED && weight < WEIGHT_AWAITED
        && this._isAway.get(this._step.place) && step.at < this._step.at + SAME_CLICK_S) {
      return; // what the other queues do with the same events is no news
    }
    const early = this._since + this._minShownMs(step, weight) - performance.now();
    if (early <= 0) {
      this.show(step, weight);
    } else if (weight >= (this._next?.weight ?? 0)) {
      clearTimeout(this._timer);
      this._next = {step, weight};
      this._timer = setTimeout(() => this.show(step, weight), early);
    }
  }

  _minShownMs(step, weight) {
    if (weight > this._weight) {
      return 0;
    }
    if (weight === this._weight) {
      return MIN_SHOWN_MS;
    }
    const told = this._step.copy;
    return told === step.copy || told === step.origin ? FOLLOW_MS : this._weight * MS_PER_WEIGHT;
  }

  // Without a step, there was none until then.
  show(step, weight = 0) {
    clearTimeout(this._timer);
    this._next = null;
    this._step = step;
    this._weight = weight;
    this._since = performance.now();
    this._draw();
    this._onShown(step);
  }

  // What is said before the first message.
  showBeginning(text) {
    if (text !== this._beginning) {
      this._beginning = text;
      this._draw();
    }
  }

  // What holds for everything comes first, as long as it lasts. "": all is as usual.
  showState(text) {
    if (text !== this._state) {
      this._state = text;
      this._draw();
    }
  }

  _draw() {
    if (this._state) {
      this._element.replaceChildren(make("p", "news-line", this._state));
    } else if (this._step) {
      this._element.replaceChildren(newsLine(this._step));
    } else {
      this._element.replaceChildren(make("p", "news-line", this._beginning));
    }
  }
}

function weightOf(step) {
  if (step.again || step.comeback === "replayed") {
    return WEIGHT_RETURNED;
  }
  return step.state === "queued" && step.attempt > 1 ? WEIGHT_RETRIED : WEIGHTS[step.state];
}

export function newsLine(step) {
  const line = make("p", "news-line");
  const who = make("span", "who");
  who.append(make("bdi", "name", labelOf(step)), " ", make("bdi", "id", step.short));
  line.append(sign(lookOf(step)), who, sentence(step.why, step.name));
  return line;
}
