// All that the page was told, in order. Of what was before its first entry, only the picture and
// the totals are left.

import {readEntry} from "./entries.js";
import {Forgotten} from "./forgotten.js";
import {withKitQueues} from "./kit.js";
import {Picture} from "./picture.js";

const MAX_ENTRIES = 30_000;
const EVICTED_AT_ONCE = 3_000;

export class Log {
  // offersExample: the kit's queues are shown also while they do not exist.
  constructor(offersExample) {
    this._offersExample = offersExample;
    this._begin();
  }

  _begin() {
    this.entries = [];
    this._before = new Picture(); // the first entry
    this.forgotten = new Forgotten();
    this.latest = new Picture();
    this._steps = new Map(); // copy -> its steps
    this._recent = null; // {n, picture} of the last call of pictureAt()
  }

  get last() {
    return this.entries.at(-1)?.n ?? 0;
  }

  // Returns the entries that are new.
  add(rawEntries) {
    const entries = rawEntries.map(readEntry).filter(Boolean);
    if (entries[0]?.scene && this.entries.length && entries[0].n <= this.last) {
      this._begin(); // the board no longer has what comes next, and tells all that it has
      this.onReset?.();
    }
    const added = entries.filter(({n}) => !this.entries.length || n > this.last);
    for (const entry of added) {
      if (entry.scene && this._offersExample) {
        entry.scene.queues = withKitQueues(entry.scene.queues);
      }
      if (entry.scene?.forgotten.until) {
        this.forgotten = new Forgotten(entry.scene);
      }
      this.latest.take(entry);
      this.entries.push(entry);
      if (entry.step) {
        const steps = this._steps.get(entry.step.copy) ?? [];
        steps.push(entry.step);
        this._steps.set(entry.step.copy, steps);
      }
    }
    if (this.entries.length > MAX_ENTRIES) {
      this._forget();
    }
    return added;
  }

  _forget() {
    for (const entry of this.entries.splice(0, EVICTED_AT_ONCE)) {
      this._before.take(entry);
      this.forgotten.take(entry);
      const steps = this._steps.get(entry.step?.copy);
      steps?.shift();
      if (steps?.length === 0) {
        this._steps.delete(entry.step.copy);
      }
    }
    this._recent = null;
  }

  // How many entries have a number up to this one.
  countUntil(n) {
    let low = 0;
    let high = this.entries.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.entries[middle].n <= n) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  // Return the entries that follow the one with the number `after`, up to the one with the number n.
  between(after, n) {
    return this.entries.slice(this.countUntil(after), this.countUntil(n));
  }

  // Return the latest step up to entry n that passes this test.
  findLastStep(n, isWanted) {
    for (let index = this.countUntil(n) - 1; index >= 0; index -= 1) {
      const {step} = this.entries[index];
      if (step && isWanted(step)) {
        return step;
      }
    }
    return undefined;
  }

  // Return the picture after the entry with this number. It goes on from the nearest known one.
  pictureAt(n) {
    const start = [{n: this.last, picture: this.latest}, this._recent]
      .find((known) => known && known.n <= n) ?? {n: -Infinity, picture: this._before};
    const picture = new Picture(start.picture);
    this.between(start.n, n).forEach((entry) => picture.take(entry));
    this._recent = {n: Math.min(n, this.last), picture};
    return picture;
  }

  // The steps of a copy, after those of the copies that it was made from, until the entry with this
  // number.
  lifeOf(copy, n) {
    const life = new Map();
    for (let each = copy; each && !life.has(each);) {
      const steps = this._steps.get(each) ?? [];
      life.set(each, steps.filter((step) => step.n <= n));
      each = steps.findLast(({origin}) => origin)?.origin;
    }
    return [...life.values()].reverse().flat();
  }
}
