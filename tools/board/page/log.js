// All that the page was told, in order. Of what was before its first entry only the picture is left.

import {readEntry} from "./entries.js";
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
    this.latest = new Picture();
    this._origins = new Map(); // copy -> the copy that it was made from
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
      this.latest.take(entry);
      this.entries.push(entry);
      if (entry.step?.origin) {
        this._origins.set(entry.step.copy, entry.step.origin);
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
    }
    const known = new Set(this.entries.map(({step}) => step?.copy));
    for (const copy of this._origins.keys()) {
      if (!known.has(copy) && !this._before.copies.has(copy)) {
        this._origins.delete(copy);
      }
    }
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

  // After the entry with this number.
  pictureAt(n) {
    const picture = new Picture(this._before);
    for (const entry of this.entries.slice(0, this.countUntil(n))) {
      picture.take(entry);
    }
    return picture;
  }

  // The steps of a copy, after those of the copies that it was made from, until the entry with this
  // number.
  lifeOf(copy, n) {
    const life = new Map();
    for (let each = copy; each && !life.has(each); each = this._origins.get(each)) {
      life.set(each, []);
    }
    for (const {step} of this.entries.slice(0, this.countUntil(n))) {
      life.get(step?.copy)?.push(step);
    }
    return [...life.values()].reverse().flat();
  }
}
