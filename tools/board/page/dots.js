// Where the dots are. Each is a copy of a message, and goes the way that the steps tell. A message
// passes through everything in milliseconds; its dot takes a moment for each step, so that one sees
// it. When there are more than one can follow, only some do: the others are at once where they are.

import {countDown, dress, makeDot} from "./dot.js";
import {LEAVING} from "./entries.js";
import {Picture} from "./picture.js";
import {make, setText} from "./words.js";

const MOST_WALKING = 30;
const FEW_WALKING = 12;
const STEP_MS = 750; // to travel and to rest; dots.css has the time to travel
const SHORT_STEP_MS = 450; // with more than a few, and when a message goes its way again
const REST_MS = {done: 1000, failed: 750, waiting: 600, lost: 2500, gone: 1500}; // to be read
const LONGEST_WAY = 6;
const MOST_DRAWN = 60; // in one place, on the largest screen
const COUNT_DOWN_MS = 200;
const ALL = 1e12; // more than any entry's number

export class Dots {
  // onStep(step, isRemark): one that go() was told of can be seen now. A remark is about a message
  // that stays where it is. time: tells which moment the picture shows.
  constructor(layer, places, time, onStep) {
    this._layer = layer;
    this._places = places;
    this._time = time;
    this._onStep = onStep;
    this._untold = new Set(); // steps that cannot be seen yet
    this._picture = new Picture();
    this._dots = new Map(); // copy -> dot
    this._here = new Map(); // place -> its dots, in order
    this._moving = new Set();
    this._changed = new Set(); // places to draw again
    this._counters = new Map(); // place -> its "+12"
    this._frame = 0;
    this._jumps = false; // in the next frame
    this._placesMoved = false; // since the last frame: then the dots go with them
    this._chosen = "";
    setInterval(() => this._countDown(), COUNT_DOWN_MS);
  }

  // A step that happens now.
  go(step) {
    this._untold.add(step);
    this._send(step);
  }

  _send(step) {
    let dot = this._dots.get(step.copy);
    if (!dot) {
      const origin = this._dots.get(step.origin);
      dot = {copy: step.copy, origin, way: [], restsUntil: 0, step: null, order: 0, shown: "",
        at: null, element: null, cameAt: 0};
      this._dots.set(step.copy, dot);
    }
    dot.way.push(step);
    this._moving.add(dot);
    this._drawSoon();
  }

  // Each dot goes straight to where it is in this picture; at once, if it jumps.
  show(picture, jumps) {
    this._moving.clear();
    for (const dot of [...this._dots.values()]) {
      this._tell(dot.way);
      dot.way = [];
      if (!picture.copies.has(dot.copy)) {
        this._remove(dot);
      }
    }
    for (const step of picture.copies.values()) {
      const dot = this._dots.get(step.copy);
      if (dot?.step !== step) {
        this._send(step);
        this._dots.get(step.copy).restsUntil = 0;
      }
    }
    this._jumps = jumps;
    this.showScene(picture);
  }

  showScene(picture) {
    this._picture = picture;
    this._drawAll();
  }

  placesMoved() {
    this._placesMoved = true;
    this._drawAll();
  }

  // Whether a step up to the number n cannot be seen yet.
  isBehind(n) {
    return [...this._untold].some((step) => step.n <= n);
  }

  isUntold(step) {
    return this._untold.has(step);
  }

  stepOf(copy) {
    return this._dots.get(copy)?.step;
  }

  choose(copy) {
    this._chosen = copy;
    this._drawAll();
  }

  _drawAll() {
    for (const place of [...this._here.keys(), ...this._places.names()]) {
      this._changed.add(place);
    }
    this._drawSoon();
  }

  _drawSoon() {
    this._frame ||= requestAnimationFrame((time) => {
      this._frame = 0;
      this._moveAll(time);
      this._draw();
      if (this._moving.size) {
        this._drawSoon();
      }
    });
  }

  // ---------------------------------------------------------------- on their way

  _moveAll(time) {
    this._layer.classList.toggle("jumps", this._jumps || this._placesMoved);
    const walking = this._jumps ? 0 : MOST_WALKING;
    const stepMs = this._moving.size > FEW_WALKING ? SHORT_STEP_MS : STEP_MS;
    this._jumps = this._placesMoved = false;
    [...this._moving].forEach((dot, index) => {
      if (index >= walking) {
        this._jump(dot);
      } else if (time >= dot.restsUntil && !this._waitsForOrigin(dot, time)
          && !this._waitsForRetry(dot)) {
        this._move(dot, time, stepMs);
      }
    });
  }

  _jump(dot) {
    if (dot.way.length) {
      this._put(dot, dot.way.at(-1));
      this._tell(dot.way);
      dot.way = [];
      dot.cameAt = 0;
    }
    dot.restsUntil = 0;
    this._moving.delete(dot);
    if (LEAVING.has(dot.step.state)) {
      this._remove(dot);
    }
  }

  _move(dot, time, stepMs) {
    const steps = dot.way.splice(0, Math.max(1, dot.way.length - LONGEST_WAY));
    const step = steps.at(-1);
    if (step) {
      const stays = dot.step?.place === step.place && dot.step.state === step.state;
      this._put(dot, step);
      this._tell(steps, stays);
      if (!stays) {
        dot.cameAt = this._time.isLive ? this._time.now() : 0;
        dot.restsUntil = time + (REST_MS[step.state] ?? (step.attempt > 1 ? SHORT_STEP_MS : stepMs));
      }
    } else if (LEAVING.has(dot.step.state)) {
      this._remove(dot);
    } else {
      this._moving.delete(dot);
    }
  }

  _tell(steps, isRemark = false) {
    for (const step of steps) {
      if (this._untold.delete(step)) {
        this._onStep(step, isRemark);
      }
    }
  }

  // The copy of a message that failed starts where that one is, once it is there.
  _waitsForOrigin(dot, time) {
    const origin = dot.origin;
    return !dot.step && origin && this._dots.has(origin.copy)
      && (origin.way.length > 0 || time < origin.restsUntil);
  }

  // A dot comes late to its retry queue. It stays there as long as its message did, so that a wait
  // twice as long looks twice as long.
  _waitsForRetry({step, way: [next], cameAt}) {
    return step?.state === "waiting" && next && cameAt > 0 && this._time.isLive
      && this._time.now() < cameAt + Math.min(next.at, step.due) - step.at;
  }

  _put(dot, step) {
    if (dot.step?.place !== step.place) {
      this._takeAway(dot);
      // The broker puts back where it was what is delivered again: in front of the others.
      dot.order = step.again && step.state === "queued" ? step.n - ALL : step.n;
      const here = this._here.get(step.place) ?? [];
      const index = here.findLastIndex((other) => other.order < dot.order);
      here.splice(index + 1, 0, dot);
      this._here.set(step.place, here);
    }
    dot.step = step;
    this._changed.add(step.place);
  }

  _takeAway(dot) {
    if (dot.step) {
      const here = this._here.get(dot.step.place);
      here.splice(here.indexOf(dot), 1);
      this._changed.add(dot.step.place);
    }
  }

  _remove(dot) {
    this._takeAway(dot);
    this._hide(dot);
    this._dots.delete(dot.copy);
    this._moving.delete(dot);
  }

  // ---------------------------------------------------------------- drawing

  _draw() {
    const entering = [];
    const spots = new Map();
    for (const place of this._changed) {
      this._drawPlace(place, entering, spots);
    }
    this._changed.clear();
    if (entering.length) {
      entering.forEach((dot) => translateTo(dot.element, dot.at));
      this._layer.getBoundingClientRect(); // so that the browser has seen them where they start
    }
    for (const [dot, spot] of spots) {
      dot.at = spot;
      translateTo(dot.element, spot);
    }
    if (spots.size) {
      this._countDown();
    }
    if (!this._layer.querySelector(".dot[tabindex='0']")) { // the Tab key has to stop somewhere
      this._layer.querySelector(".dot")?.setAttribute("tabindex", "0");
    }
  }

  _drawPlace(place, entering, spots) {
    const dots = this._here.get(place) ?? [];
    const staying = dots.filter(({step}) => !LEAVING.has(step.state)).length;
    const beyond = this._picture.beyondDots(place);
    if (!this._places.has(place)) {
      dots.forEach((dot) => this._hide(dot));
      this._drawCounter(place, null, 0);
      return;
    }
    const drawn = this._picture.scene.busy ? [] : dots.slice(0, MOST_DRAWN);
    const arranged = this._places.arrange(
      place, drawn.map(({step}) => step), dots.length - drawn.length + beyond);
    dots.forEach((dot, index) => {
      const spot = arranged.spots[index];
      if (!spot) {
        this._hide(dot);
        dot.at = arranged.counter;
        return;
      }
      if (!dot.element) {
        dot.element = makeDot(dot.copy);
        this._layer.append(dot.element);
        dot.at ??= dot.origin?.at ?? this._places.start(dot.step) ?? spot;
        entering.push(dot);
      }
      this._dress(dot, spot);
      spots.set(dot, spot);
    });
    const isTold = this._places.showCount(place, staying + beyond);
    const counter = this._picture.scene.busy && isTold ? null : arranged.counter;
    this._drawCounter(place, counter, arranged.counted);
  }

  _dress(dot, {form, width}) {
    const look = `${dot.step.n} ${form}`;
    dot.element.style.width = `${width.toFixed(1)}px`;
    if (dot.shown !== look) {
      const place = this._picture.program(dot.step.place)?.name ?? dot.step.place.split(":").at(-1);
      dress(dot.element, dot.step, form, place);
      dot.shown = look;
    }
    dot.element.classList.toggle("chosen", dot.copy === this._chosen);
  }

  _hide(dot) {
    dot.element?.remove();
    dot.element = null;
    dot.shown = "";
  }

  _drawCounter(place, spot, count) {
    const counter = this._counters.get(place) ?? make("span", "counter");
    if (!spot) {
      counter.remove();
      this._counters.delete(place);
      return;
    }
    if (!this._counters.has(place)) {
      this._counters.set(place, counter);
      this._layer.append(counter);
    }
    setText(counter, `+${count.toLocaleString("es")}`);
    translateTo(counter, spot);
  }

  _countDown() {
    for (const {retries} of this._picture.scene.queues) {
      for (const {name, delay_s: delay} of retries) {
        for (const dot of this._here.get(`queue:${name}`) ?? []) {
          if (dot.element) {
            countDown(dot.element, this._secondsLeft(dot), delay);
          }
        }
      }
    }
  }

  _secondsLeft({step, cameAt}) {
    const due = cameAt ? cameAt + step.due - step.at : step.due;
    return Math.max(0, due - this._time.now());
  }
}

function translateTo(element, {x, y}) {
  element.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
}
