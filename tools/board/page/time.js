// Which moment of the log is shown: the last one, as it arrives, or one that was chosen.

import {byId, setText} from "./dom.js";
import {clock} from "./format.js";
import {Marks} from "./marks.js";

const LONGEST_PAUSE_MS = 2000; // of a log that is played again

export class Time {
  // show(n, how) draws the picture after entry n. how: "jump", or one step "forward" or "back".
  constructor(log, show, isSaved) {
    this._log = log;
    this._show = show;
    this._isSaved = isSaved;
    this._marks = new Marks(byId("marks"), log);
    setText(byId("live"), isSaved ? "Al final" : "En vivo");
    this._timer = this._frame = 0;
    this.n = null; // the number of the entry that is shown; null: live
    this._slider = byId("timeline");
    this._slider.addEventListener("input", () => {
      this.goTo(this._log.entries[this._slider.valueAsNumber]?.n ?? 0, "jump");
    });
    byId("pause").addEventListener("click", () => this._pauseOrGoOn());
    byId("back").addEventListener("click", () => this._step(-1));
    byId("forward").addEventListener("click", () => this._step(1));
    byId("live").addEventListener("click", () => this.goLive());
  }

  get isLive() {
    return this.n === null;
  }

  // The time of the picture, in seconds.
  now() {
    return this.isLive ? Date.now() / 1000 : this._entry()?.at ?? 0;
  }

  goLive() {
    if (this._isSaved) { // its end is no present: what waited then still waits
      this.goTo(this._log.last, "jump");
      return;
    }
    this._stopPlaying();
    this.n = null;
    this._show(this._log.last, "jump");
    this.showControls();
  }

  goTo(n, how) {
    this._stopPlaying();
    this._goTo(n, how);
  }

  _goTo(n, how) {
    this.n = n;
    this._show(n, how);
    this.showControls();
  }

  _entry() {
    return this._log.entries[this._index()];
  }

  _index() {
    return this.isLive ? this._log.entries.length - 1 : this._log.countUntil(this.n) - 1;
  }

  _pauseOrGoOn() {
    if (this._isSaved) {
      this._playOrPause();
    } else if (this.isLive) {
      this.goTo(this._log.last, "jump");
    } else {
      this.goLive();
    }
  }

  // To the next thing that happened to a message; scenes and repetitions in between are passed.
  _step(direction) {
    const entries = this._log.entries;
    const index = this._index();
    if (direction < 0) {
      const before = this._findNews(this._findNews(index, -1) - 1, -1);
      const undone = entries.findIndex(({step}, each) => each > before && step);
      this.goTo(entries[Math.max(0, undone - 1)]?.n ?? 0, "back");
      return;
    }
    const next = this._findNews(index + 1, 1);
    if (next < entries.length) {
      entries.slice(index + 1, next + 1).filter(({step}) => step)
        .forEach(({n}) => this.goTo(n, "forward"));
    }
  }

  // Return the index of the nearest step that is no repetition, or one outside the log.
  _findNews(start, direction) {
    const entries = this._log.entries;
    let index = start;
    while (entries[index] && (!entries[index].step || this._isRepetition(entries[index].step))) {
      index += direction;
    }
    return index;
  }

  // A message is published and confirmed once, but each of its copies has a step for that.
  _isRepetition(step) {
    if (step.copy === step.firstCopy) {
      return false;
    }
    const own = this._log.lifeOf(step.copy, step.n).at(-2);
    const last = this._log.findLastStep(step.n - 1, () => true);
    const stays = own?.place === step.place && own.state === step.state;
    return step.state === "published"
      || (stays && last !== own && last.firstCopy === step.firstCopy && last.at === step.at);
  }

  _playOrPause() {
    if (this._timer) {
      this._stopPlaying();
      this.showControls();
      return;
    }
    if (this._index() >= this._log.entries.length - 1) {
      this._goTo(this._log.entries[0]?.n ?? 0, "jump");
    }
    this._playOn();
  }

  _playOn() {
    const index = this._index();
    const next = this._log.entries[index + 1];
    if (!next) {
      this._stopPlaying();
      this.showControls();
      return;
    }
    const pause = (next.at - this._log.entries[index].at) * 1000;
    this._timer = setTimeout(() => {
      this._goTo(next.n, "forward");
      this._playOn();
    }, Math.min(Math.max(pause, 0), LONGEST_PAUSE_MS));
    this.showControls();
  }

  _stopPlaying() {
    clearTimeout(this._timer);
    this._timer = 0;
  }

  // Once for all entries of a frame.
  showSoon() {
    this._frame ||= requestAnimationFrame(() => this.showControls());
  }

  showControls() {
    this._frame = 0;
    this._marks.drawSoon();
    const goesOn = this._isSaved ? this._timer !== 0 : this.isLive;
    setText(byId("pause").firstChild, goesOn ? "Pausa" : "Seguir");
    this._slider.max = Math.max(0, this._log.entries.length - 1);
    this._slider.value = this._index();
    const moment = clock(this._entry()?.at);
    setText(byId("moment"), moment);
    this._slider.setAttribute("aria-valuetext", moment);
    document.body.classList.toggle("past", !this.isLive && !this._isSaved);
    byId("live").setAttribute("aria-pressed", String(this.isLive));
  }
}
