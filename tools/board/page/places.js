// The places of the dots. A place is a box of the diagram, with room for some dots and a count.

import {setText} from "./dom.js";
import {dotWidth} from "./dot.js";
import {plural} from "./format.js";
import {KIT_PUBLISHER} from "./layout.js";

const GAP = 0.25; // rem, between two dots
const DOT_HEIGHT = 1.75; // as in dots.css
const DIGIT_WIDTH = 0.7; // of a count
const NAMED_OF_MANY = 2; // the first dots of a crowd keep their names

export class Places {
  constructor(diagram) {
    this._diagram = diagram;
    this._boxes = new Map(); // place -> {x, y, width, height} in the diagram
    this._elements = new Map(); // place -> its element
    this._publishers = new Map(); // the id of a publisher -> its box
    this._foreign = new Set(); // the ids of the programs that are not the kit's
    this._measured = "";
  }

  notePrograms(programs) {
    this._foreign = new Set(programs.filter(({foreign}) => foreign).map(({id}) => id));
  }

  // Measure the boxes again, and return whether any of them has moved.
  measure() {
    const style = getComputedStyle(document.documentElement);
    const before = this._measured;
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
    this._publishers = new Map([...this._diagram.querySelectorAll("#publishers, .publisher")]
      .filter((element) => element.offsetParent)
      .map((element) => [element.dataset.publisher ?? KIT_PUBLISHER, this.boxOf(element)]));
    const others = [...this._diagram.querySelectorAll(".publisher, .exchange, .binding")];
    this._measured = JSON.stringify([[...this._boxes], others.map((each) => this.boxOf(each))]);
    return this._measured !== before;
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

  // Show a count such as "3 listos", and return whether the place has an element for it.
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

  // A box with little room shows its dots instead of its totals, also those that are leaving.
  markDots(place, hasDots) {
    this._elements.get(place).parentElement.classList.toggle("has-dots", hasDots);
  }

  // Return where a new dot appears: at its publisher, or null if it was not seen there.
  start({state, publisher}) {
    const box = this._publishers.get(publisher) ?? this._boxes.get(`program:${publisher}`)
      ?? (this._foreign.has(publisher) ? null : this._publishers.get(KIT_PUBLISHER));
    return state === "published" && box ? box : null;
  }

  // Return the position and form of each dot, and the position of the count of the rest. The first
  // message of a queue is the one nearest to the consumer.
  arrange(place, steps, others) {
    const box = this._boxes.get(place);
    if (place.startsWith("exchange:")) { // the copies of a message lie on top of each other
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

  // Use the largest form in which all dots fit. If none does, draw as many small dots as fit.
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

  // Fill the box with lines of dots, and leave `reserved` rem free at the end of the last line.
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
