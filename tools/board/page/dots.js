// Animate the dots. Each dot is one copy of a message, and follows that copy's steps. A message needs
// milliseconds, so its dot pauses at each step. If too many move at once, the rest skip the animation.

import {make, setText} from "./dom.js";
import {countDown, makeDot, renderDot} from "./dot.js";
import {LEAVING} from "./entries.js";
import {Picture} from "./picture.js";

const MAX_ANIMATED = 30;
const FEW_ANIMATED = 12;
const STEP_MS = 750; // the transition of dots.css, and a pause
const SHORT_STEP_MS = 450; // when many dots move, and for a retry
const PAUSE_MS = {done: SHORT_STEP_MS, waiting: 600, lost: 2500, gone: 1500}; // time to read
const MAX_PENDING_STEPS = 6;
const MAX_DRAWN = 60; // in one place, on the largest screen
const COUNT_DOWN_MS = 200;
const ALL = 1e12; // more than any entry's number

export class Dots {
  // onStep(step, isRemark) is called when a step that was passed to go() becomes visible. A remark
  // is a step that leaves its message where it is.
  constructor(layer, places, time, onStep) {
    this._layer = layer;
    this._places = places;
    this._time = time;
    this._onStep = onStep;
    this._pending = new Set(); // steps that are not visible yet
    this._picture = new Picture();
    this._dots = new Map(); // copy -> dot
    this._byPlace = new Map(); // place -> its dots, in order
    this._moving = new Set();
    this._changed = new Set(); // places to draw again
    this._counters = new Map(); // place -> its "+12"
    this._frame = 0;
    this._jumps = false; // in the next frame
    this._placesMoved = false; // since the last frame; the dots then follow without a transition
    this._chosen = "";
    setInterval(() => this._countDown(), COUNT_DOWN_MS);
  }

  // Animate a new step.
  go(step) {
    this._pending.add(step);
    this._send(step);
  }

  _send(step) {
    let dot = this._dots.get(step.copy);
    if (!dot) {
      const origin = this._dots.get(step.origin);
      dot = {copy: step.copy, origin, steps: [], pausedUntil: 0, step: null, order: 0, shown: "",
        at: null, element: null, arrivedAt: 0};
      this._dots.set(step.copy, dot);
    }
    dot.steps.push(step);
    this._moving.add(dot);
    this._drawSoon();
  }

  // Move each dot straight to its place in this picture. With `jumps`, there is no transition.
  show(picture, jumps) {
    this._moving.clear();
    for (const dot of [...this._dots.values()]) {
      this._notifyShown(dot.steps);
      dot.steps = [];
      if (!picture.copies.has(dot.copy)) {
        this._remove(dot);
      }
    }
    for (const step of picture.copies.values()) {
      const dot = this._dots.get(step.copy);
      if (dot?.step !== step) {
        this._send(step);
        this._dots.get(step.copy).pausedUntil = 0;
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

  // Return whether any step up to entry n is not visible yet.
  isBehind(n) {
    return [...this._pending].some((step) => step.n <= n);
  }

  stepOf(copy) {
    return this._dots.get(copy)?.step;
  }

  choose(copy) {
    this._chosen = copy;
    this._drawAll();
  }

  _drawAll() {
    for (const place of [...this._byPlace.keys(), ...this._counters.keys(), ...this._places.names()]) {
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

  // ---------------------------------------------------------------- animation

  _moveAll(time) {
    this._layer.classList.toggle("jumps", this._jumps || this._placesMoved);
    const animated = this._jumps ? 0 : MAX_ANIMATED;
    const stepMs = this._moving.size > FEW_ANIMATED ? SHORT_STEP_MS : STEP_MS;
    this._jumps = this._placesMoved = false;
    [...this._moving].forEach((dot, index) => {
      if (index >= animated) {
        this._jump(dot);
      } else if (time >= dot.pausedUntil && !this._waitsForOrigin(dot, time)
          && !this._waitsForRequest(dot) && !this._waitsForRetry(dot)) {
        this._move(dot, time, stepMs);
      }
    });
  }

  _jump(dot) {
    if (dot.steps.length) {
      this._put(dot, dot.steps.at(-1));
      this._notifyShown(dot.steps);
      dot.steps = [];
      dot.arrivedAt = 0;
    }
    dot.pausedUntil = 0;
    this._moving.delete(dot);
    if (LEAVING.has(dot.step.state)) {
      this._remove(dot);
    }
  }

  _move(dot, time, stepMs) {
    const steps = dot.steps.splice(0, Math.max(1, dot.steps.length - MAX_PENDING_STEPS));
    const step = steps.at(-1);
    if (step) {
      const stays = dot.step?.place === step.place && dot.step.state === step.state;
      // Its outcome takes its place at once. Side by side, they would look like two copies.
      const isSettled = dot.step?.place === step.place && ["done", "failed"].includes(step.state);
      this._put(dot, step);
      this._notifyShown(steps, stays);
      if (!stays && !isSettled) {
        dot.arrivedAt = this._time.isLive ? this._time.now() : 0;
        dot.pausedUntil = time + (PAUSE_MS[step.state] ?? (step.attempt > 1 ? SHORT_STEP_MS : stepMs));
      }
    } else if (LEAVING.has(dot.step.state)) {
      this._remove(dot);
    } else {
      this._moving.delete(dot);
    }
  }

  _notifyShown(steps, isRemark = false) {
    for (const step of steps) {
      if (this._pending.delete(step)) {
        this._onStep(step, isRemark);
      }
    }
  }

  // The retry copy of a failed message appears only when the original's dot has arrived.
  _waitsForOrigin(dot, time) {
    const origin = dot.origin;
    return !dot.step && origin && this._dots.has(origin.copy)
      && (origin.steps.length > 0 || time < origin.pausedUntil);
  }

  // A reply appears only when the request has reached the program that publishes it.
  _waitsForRequest({step, steps: [first]}) {
    return !step && first?.state === "published" && [...this._pending].some(
      ({n, place}) => n < first.n && place === `program:${first.publisher}`);
  }

  // A dot reaches its retry queue late. It stays there for as long as its message did, so that the
  // delays keep their proportions.
  _waitsForRetry({step, steps: [next], arrivedAt}) {
    return step?.state === "waiting" && next && arrivedAt > 0 && this._time.isLive
      && this._time.now() < arrivedAt + Math.min(next.at, step.due) - step.at;
  }

  _put(dot, step) {
    if (dot.step?.place !== step.place) {
      this._detach(dot);
      // The broker puts a requeued message back in front of the others.
      dot.order = step.comeback === "again" ? step.n - ALL : step.n;
      const here = this._byPlace.get(step.place) ?? [];
      const index = here.findLastIndex((other) => other.order < dot.order);
      here.splice(index + 1, 0, dot);
      this._byPlace.set(step.place, here);
    }
    dot.step = step;
    this._changed.add(step.place);
  }

  _detach(dot) {
    if (dot.step) {
      const here = this._byPlace.get(dot.step.place);
      here.splice(here.indexOf(dot), 1);
      this._changed.add(dot.step.place);
    }
  }

  _remove(dot) {
    this._detach(dot);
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
      this._layer.getBoundingClientRect(); // forces a layout, so that the transition has a start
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
    const dots = this._byPlace.get(place) ?? [];
    const staying = dots.filter(({step}) => !LEAVING.has(step.state)).length;
    const beyond = this._picture.beyondDots(place);
    if (!this._places.has(place)) {
      dots.forEach((dot) => this._hide(dot));
      this._drawCounter(place, null, 0);
      return;
    }
    const drawn = this._picture.scene.busy ? [] : dots.slice(0, MAX_DRAWN);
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
      this._render(dot, spot);
      spots.set(dot, spot);
    });
    this._places.markDots(place, dots.length + beyond > 0);
    const isTold = this._places.showCount(place, staying + beyond);
    const counter = this._picture.scene.busy && isTold ? null : arranged.counter;
    this._drawCounter(place, counter, arranged.counted);
  }

  _render(dot, {form, width}) {
    const look = `${dot.step.n} ${form}`;
    dot.element.style.width = `${width.toFixed(1)}px`;
    if (dot.shown !== look) {
      const name = dot.step.place.replace(/^\w+:/, "") || "el exchange predeterminado";
      const place = this._picture.program(dot.step.place)?.name
        ?? this._picture.scene.labels.get(name) ?? name;
      renderDot(dot.element, dot.step, form, place);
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
    const queues = this._picture.scene.queues.flatMap((queue) => [queue, ...queue.retries]);
    for (const {name, delay_s: delay} of queues.filter(({delay_s: delay}) => delay)) {
      for (const dot of this._byPlace.get(`queue:${name}`) ?? []) {
        if (dot.element) {
          countDown(dot.element, this._secondsLeft(dot), delay);
        }
      }
    }
  }

  _secondsLeft({step, arrivedAt}) {
    const due = arrivedAt ? arrivedAt + step.due - step.at : step.due;
    return Math.max(0, due - this._time.now());
  }
}

function translateTo(element, {x, y}) {
  element.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
}
