// How the deliveries ended, and what was lost or deleted, in the entries that the log no longer has.
// The board counts those that it has evicted (tools/board/forgotten.py), and the page goes on with
// its own.

import {EMPTY_SCENE} from "./entries.js";

export class Forgotten {
  // scene: the first one that the board has sent.
  constructor(scene = EMPTY_SCENE) {
    const {until, firstStep, isPartial, holders, settled, removed} = scene.forgotten;
    this.scene = scene; // the last one
    this.until = until; // the number of the last entry
    this.firstStep = firstStep; // the number of the first step, or scene with a loss; 0 if there was none
    this.isPartial = isPartial; // too much had passed to count it all
    this.holders = new Map(holders); // copy -> the place of the program that has it without an ack
    this.settled = new Map(settled); // JSON of [queue, name, ours, state, reason, comeback] -> count
    this.removed = new Map(removed); // JSON of [place, state, reason] -> count
  }

  take({n, step, scene}) {
    if (n <= this.until) {
      return; // the board has counted it
    }
    this.until = n;
    if (scene) {
      this.scene = scene;
      this.isPartial ||= scene.isPartial;
      this.firstStep ||= scene.restartLosses.size ? n : 0;
      return;
    }
    this.firstStep ||= n;
    if (["lost", "gone"].includes(step.state)) {
      addOne(this.removed, [step.place, step.state, step.reason]);
    }
    const consumer = settlerOf(step, this.holders);
    const program = consumer && this.scene.programs.find(({id}) => consumer === `program:${id}`);
    if (program) {
      addOne(this.settled,
        [program.queue, program.name, program.ours, step.state, step.reason, step.comeback]);
    } else if (consumer) {
      this.isPartial = true;
    }
  }
}

function addOne(counts, fields) {
  const key = JSON.stringify(fields);
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

// Update `holders`, and return the place of the consumer whose delivery this step ends, if any.
// A message that a consumer does not ack is already somewhere else in its next step.
export function settlerOf({copy, state, place}, holders) {
  if (state === "held") {
    holders.set(copy, place);
    return undefined;
  }
  const holder = holders.get(copy);
  holders.delete(copy);
  return place.startsWith("program:") ? place : holder;
}
