// What stands still: the publisher, the broker with its exchange and queues, and the consumers. A
// part appears when the step of a lesson or a message needs it.

import {KIT_CONSUMERS} from "./actions.js";
import {byId, make, setText} from "./dom.js";
import {EMPTY_SCENE, readQueue} from "./entries.js";
import {consumerOf, DEAD_LETTERS} from "./picture.js";
import {aliasOf, namesOf, Row, scriptName} from "./row.js";

const BROKER_WORDS = {
  up: "en marcha",
  down: "✕ parado",
  frozen: "‖ congelado",
};
const MAX_PUBLISHERS = 2; // that have room
const FIRST_ROW = 3; // of the grid, below the publisher and the titles

export class Diagram {
  constructor(element, places, work) {
    this._element = element;
    this._places = places;
    this._work = work;
    this._rows = new Map(); // queue -> its row
    this._drawn = "";
    this._focus = []; // the aliases of the queues that a lesson is about
    this._frame = 0;
    this.scene = this._told = EMPTY_SCENE;
    new ResizeObserver(() => this.showWork()).observe(element);
  }

  show(told) {
    const scene = {...told, queues: this._withFocus(told.queues)};
    this._told = told;
    this.scene = scene;
    this._showBroker(scene);
    const standing = JSON.stringify([scene.queues.map(namesOf), scene.programs, scene.exchange]);
    if (standing === this._drawn) {
      this.showWorkSoon();
      return;
    }
    this._drawn = standing;
    this._showRows(scene);
    this._showPublishers(scene);
    setText(byId("exchange").querySelector("h3"), scene.exchange);
    this.showWork(true);
  }

  focusOn(aliases = []) {
    if (aliases.join() !== this._focus.join()) {
      this._focus = aliases;
      this.show(this._told);
    }
  }

  // A queue that a step is about has its row also before its program declares it, and afterwards.
  _withFocus(queues) {
    const absent = this._focus
      .filter((alias) => alias !== "efímera" && !queues.some(({name}) => aliasOf(name) === alias))
      .map((alias) => readQueue({name: `${alias}_queue`, missing: true, bound: false}));
    return queues.length ? [...queues.slice(0, -1), ...absent, queues.at(-1)] : queues;
  }

  // "": the exchange.
  isShown(queue) {
    return !this._rows.get(queue)?.queue.hidden;
  }

  // Once for all changes of a frame.
  showWorkSoon() {
    this._frame ||= requestAnimationFrame(() => {
      this._frame = 0;
      this.showWork();
    });
  }

  // hasNewBoxes: the dots must be drawn again, also if nothing has moved.
  showWork(hasNewBoxes = false) {
    const showsAll = document.body.classList.contains("shows-more");
    const heights = [];
    for (const queue of this.scene.queues) {
      const row = this._rows.get(queue.name);
      const isShown = showsAll || this._isNeeded(queue);
      row.place(isShown && FIRST_ROW + heights.length);
      row.showWork(this._work, queue);
      if (isShown) {
        heights.push(row.isDead ? "min-content" : "minmax(min-content, var(--row))");
      }
    }
    const hasOnlyDead = heights.every((height) => height === "min-content");
    const hasDead = heights.at(-1) === "min-content";
    this._element.style.setProperty("--rows", heights.join(" ") || "min-content");
    this._element.classList.toggle("has-dead", hasDead && !hasOnlyDead);
    if (this._places.measure() || hasNewBoxes) {
      this.onMeasured?.();
    }
  }

  _isNeeded({name, ready, unacked}) {
    const alias = aliasOf(name);
    const isConsumed = this.scene.programs.some(({queue}) => queue === name);
    if (this._focus.includes(alias) || isConsumed) {
      return true;
    }
    if (name === DEAD_LETTERS) {
      const {longest, last} = this._work.at(`queue:${name}`);
      return ready + unacked + longest > 0 || last !== null;
    }
    return !this._focus.length || !KIT_CONSUMERS.includes(alias);
  }

  _showBroker(scene) {
    document.body.dataset.broker = scene.broker;
    document.body.classList.toggle("busy", scene.busy);
    setText(byId("broker-state"), BROKER_WORDS[scene.broker] ?? scene.broker);
  }

  _showRows(scene) {
    for (const [name, row] of this._rows) {
      if (!scene.queues.some((queue) => queue.name === name)) {
        row.remove();
        this._rows.delete(name);
      }
    }
    for (const queue of scene.queues) {
      if (!this._rows.has(queue.name)) {
        this._rows.set(queue.name, new Row(this._element, queue.name));
      }
      const programs = scene.programs.filter((program) => program.queue === queue.name);
      const isElsewhere = scene.programs.some(({name}) => name === consumerOf(queue.name));
      this._rows.get(queue.name).show(queue, programs, isElsewhere && !programs.length);
    }
  }

  _showPublishers(scene) {
    const others = scene.programs.filter((program) => !program.queue);
    const items = others.slice(0, MAX_PUBLISHERS).map((program) => {
      const item = make("li");
      item.append(scriptName(program.name));
      return item;
    });
    if (others.length > MAX_PUBLISHERS) {
      items.push(make("li", "", `y ${others.length - MAX_PUBLISHERS} más`));
    }
    byId("publisher-programs").replaceChildren(...items);
  }
}
