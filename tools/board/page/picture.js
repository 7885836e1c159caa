// Everything at one moment of the log: the last scene, and the last step of each copy.

import {EMPTY_SCENE, LEAVING} from "./entries.js";

export class Picture {
  constructor(before = null) {
    this.scene = before?.scene ?? EMPTY_SCENE;
    this.copies = new Map(before?.copies); // copy -> its last step, until it leaves
    this._uncounted = new Map(before?._uncounted); // place -> messages there that are no dot
    this._before = new Map(before?._before); // the same, by the last scene alone
  }

  take({step, scene}) {
    if (scene) {
      const isFirst = this.scene === EMPTY_SCENE;
      this.scene = scene;
      this._compareCounts(isFirst);
      return;
    }
    this.copies.delete(step.copy); // so that the copies stand in the order of their last steps
    if (!LEAVING.has(step.state)) {
      this.copies.set(step.copy, step);
    }
  }

  // The broker counts more messages than there are dots, if there are too many to follow each.
  _compareCounts(isFirst) {
    const dots = new Map();
    for (const {place} of this.copies.values()) {
      const counted = this._countedWith(place);
      dots.set(counted, (dots.get(counted) ?? 0) + 1);
    }
    const more = new Map();
    for (const [place, count] of countsOf(this.scene)) {
      more.set(place, Math.max(0, count - (dots.get(place) ?? 0)));
      // Only what two scenes agree on: a message may have moved since the broker counted.
      const before = this.scene.busy || isFirst ? Infinity : this._before.get(place) ?? 0;
      this._uncounted.set(place, Math.min(more.get(place), before));
    }
    this._before = more;
  }

  // Messages in a place beyond its dots. What consumers hold is counted by queue: the first of
  // them shows it.
  beyondDots(place) {
    const program = this.program(place);
    const first = program && this.scene.programs.find(({queue}) => queue === program.queue);
    return program && program !== first ? 0 : this._uncounted.get(this._countedWith(place)) ?? 0;
  }

  _countedWith(place) {
    const program = this.program(place);
    return program ? `held from ${program.queue}` : place;
  }

  program(place) {
    return this.scene.programs.find(({id}) => place === `program:${id}`);
  }
}

function countsOf({queues}) {
  return queues.flatMap((queue) => [
    [`held from ${queue.name}`, queue.unacked],
    ...[queue, ...queue.retries].map(({name, ready}) => [`queue:${name}`, ready])]);
}
