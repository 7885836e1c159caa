// Where dots can be: each place is a box of the diagram, with room for some dots and a count.

import {byId, setText} from "./dom.js";
import {dotWidth} from "./dot.js";
import {plural} from "./format.js";

const GAP = 0.25; // rem, between two dots
const DOT_HEIGHT = 1.75; // as in dots.css
const DIGIT_WIDTH = 0.7; // of a count
const NAMED_OF_MANY = 2; // the first dots of a crowd keep their names

export class Places {
  constructor(diagram) {
    this._diagram = diagram;
    this._start = null; // where messages come from
    this._boxes = new Map(); // place -> {x, y, width, height} in the diagram
    this._elements = new Map(); // place -> its element
  }

  // Read the boxes again, after anything in the diagram may have moved. Returns whether one has.
  measure() {
    const style = getComputedStyle(document.documentElement);
    const before = JSON.stringify([...this._boxes]);
    this.rem = parseFloat(style.fontSize);
    this._font = {css: `bold ${this.rem}px ${style.fontFamily}`, rem: this.rem};
    this._boxes.clear();
    this._elements.clear();
    for (const element of this._diagram.querySelectorAll("[data-place]")) {
      if (element.offsetParent) { // it is not hidden
        this._elements.set(element.dataset.place, element);
        this._boxes.set(element.dataset.place, this.boxOf(element));
      }
    }
    this._start = this.boxOf(byId("publishers"));
    return JSON.stringify([...this._boxes]) !== before;
  }

  boxOf(element) {
    const outer = this._diagram.getBoundingClientRect();
    const inner = element.getBoundingClientRect();
    return {
      x: inner.left - outer.left + this._diagram.scrollLeft,
      y: inner.top - outer.top + this._diagram.scrollTop,
      width: inner.width, height: inner.height,
    };
  }

  has(place) {
    return this._boxes.has(place);
  }

  names() {
    return this._boxes.keys();
  }

  // "3 listos"; the element of the place says in which words. Returns whether it has room for them.
  showCount(place, count) {
    const element = this._elements.get(place);
    element.parentElement.classList.toggle("occupied", count > 0);
    const box = element.closest("[data-one]");
    if (box) {
      const {one, many, none = ""} = box.dataset;
      setText(box.querySelector(".count"), count ? plural(count, one, many) : none);
      box.style.setProperty("--length", lengthOf(count));
    }
    return Boolean(box);
  }

  // A message comes from its publisher.
  start(step) {
    return step.state === "published" ? this._start : null;
  }

  // Where the dots of these steps go and in which form, and where the count of the others does.
  // A queue is read like a queue: its first message is the one nearest to the consumer.
  arrange(place, steps, others) {
    const box = this._boxes.get(place);
    if (place === "exchange") { // a message and its copies are still one
      const spots = steps.map((step) => {
        const width = Math.min(box.width, dotWidth(step, "short", this._font) * this.rem);
        return {x: box.x + (box.width - width) / 2, y: box.y, width, form: "short"};
      });
      return {spots, counter: null, counted: 0};
    }
    const counterWidth = DIGIT_WIDTH * (1 + String(steps.length + others).length);
    const spots = this._largestForms(box, steps, others, counterWidth);
    const counted = steps.length - spots.length + others;
    const last = spots.at(-1);
    const counter = {x: last ? last.x + last.width + GAP * this.rem : 0, y: last?.y ?? 0,
      width: counterWidth * this.rem};
    const isQueue = this._elements.get(place).closest(".waiting-line:not(.dead)");
    const onPage = (spot) => ({...spot,
      x: isQueue ? box.x + box.width - spot.x - spot.width : box.x + spot.x, y: box.y + spot.y});
    return {spots: spots.map(onPage), counter: counted ? onPage(counter) : null, counted};
  }

  // All dots with as many words as there is room for; else as many small ones as there is.
  _largestForms(box, steps, others, counterWidth) {
    const firstNamed = (named) => (index) => (index < named ? "short" : "small");
    const choices = [() => "full", () => "brief", () => "short", firstNamed(NAMED_OF_MANY)];
    for (const formOf of choices) {
      const spots = this._fill(box, steps, formOf, others ? counterWidth : 0);
      if (spots.length === steps.length) {
        return spots;
      }
    }
    const spots = this._fill(box, steps, firstNamed(NAMED_OF_MANY), counterWidth);
    return spots.length > NAMED_OF_MANY ? spots
      : this._fill(box, steps, firstNamed(0), others || steps.length > 2 ? counterWidth : 0);
  }

  // Lines of dots, as many as the box has room for; at the end of the last line, `reserved` rem
  // are left free.
  _fill(box, steps, formOf, reserved) {
    const height = (DOT_HEIGHT + GAP) * this.rem;
    const lines = Math.max(1, Math.floor((box.height + GAP * this.rem + 1) / height));
    const spots = [];
    let line = 0;
    let x = 0;
    for (const [index, step] of steps.entries()) {
      const form = formOf(index);
      const width = dotWidth(step, form, this._font) * this.rem;
      if (x > 0 && x + width > box.width + 1 && line < lines - 1) {
        line += 1;
        x = 0;
      }
      if (x + width + (line === lines - 1 ? reserved * this.rem : 0) > box.width + 1) {
        break;
      }
      spots.push({x, y: line * height, width, form});
      x += width + GAP * this.rem;
    }
    return spots;
  }
}

// The share of its bar that a queue fills: a tenth with 5 messages, all of it with 500.
function lengthOf(count) {
  return Math.min(1, Math.sqrt(count / 500)).toFixed(3);
}
