// Count what has happened since the lesson's step began, or since the page was opened. The counts
// outlast the dots. They come from the log; the board adds what its own scripts have printed.

import {labelOf} from "./dot.js";
import {DEAD_LETTERS} from "./kit.js";
import {KIT_PUBLISHER} from "./layout.js";

const MAX_PAUSES = 3; // between the latest deliveries of one message
const REASON_KINDS = { // the reason of a step -> the field of the tally that counts it
  "auto-acked": "received",
  duplicate: "duplicates",
  unroutable: "unroutable",
  survived: "survived",
  unknown: "unknown",
};

export class Work {
  constructor() {
    this.since = 0; // the number of the last entry that does not count
    this.points = null;
    this._printed = {lines: {}, points: null};
    this._queues = new Map(); // the place of a program or of a retry queue -> its queue
    this._foreign = new Set(); // the ids of the programs that are not the kit's
    this.recount([]);
  }

  recount(entries) {
    this._tallies = new Map(); // place -> what has happened there
    this._holders = new Map(); // copy -> the place of the program that has it without an ack
    this.points = null;
    this.replayed = 0; // to any queue
    this.isPartial = false; // too much has passed to count it all
    this.hasForeignPrograms = false; // one of them has been connected
    this.usedQueues = new Set(); // those with a consumer since the newest such program appeared
    this.kitTargets = new Set(); // the exchanges that the kit has published to
    this._foreign.clear();
    this._routes = new Map(); // place -> {step, links} of the latest route that began there
    entries.forEach(({step, scene}) => (step ? this.add(step) : this.noteScene(scene)));
  }

  forgetPrograms() {
    this._queues.clear();
  }

  noteScene({n, queues, programs, busy}) {
    programs.forEach(({id, queue}) => this._queues.set(`program:${id}`, queue));
    this._notePrograms(programs, n > this.since);
    for (const queue of queues) {
      queue.retries.forEach(({name}) => this._queues.set(`queue:${name}`, queue.name));
      for (const {name, ready} of n > this.since ? [queue, ...queue.retries] : []) {
        const tally = this._tally(`queue:${name}`);
        tally.longest = Math.max(tally.longest, ready);
      }
    }
    this.isPartial ||= busy && n > this.since;
  }

  _notePrograms(programs, counts) {
    for (const {id, gone} of programs.filter(({foreign, role}) => foreign && role !== "other")) {
      if (!this._foreign.has(id)) {
        this.usedQueues.clear();
      }
      this._foreign.add(id);
      this.hasForeignPrograms ||= counts && !gone;
    }
    programs.forEach(({queue}) => this.usedQueues.add(queue));
  }

  // The points are updated only when the dots have caught up.
  notePrinted(printed, hasCaughtUp, isLive) {
    this._printed = printed;
    if (hasCaughtUp || !isLive) {
      this.points = isLive ? printed.points : null;
    }
  }

  add(step) {
    if (step.n <= this.since) {
      return;
    }
    this._noteRoute(step);
    const queue = this.queueOf(step);
    if (step.state === "held") {
      this._noteDelivery(step, this._tally(`queue:${queue}`));
    }
    this._noteHolder(step);
    const kind = this._kindOf(step);
    if (!kind) {
      return;
    }
    this._count(step.place, kind, step);
    if (kind === "replayed") {
      this.replayed += 1;
      // Stop showing why it was a dead letter.
      this._tally(`queue:${DEAD_LETTERS}`).last = {step, kind};
    }
    if (kind === "done" && queue === "loyalty_queue") {
      this.points = this._printed.points;
    }
  }

  _count(place, kind, step) {
    const places = place.startsWith("program:") ? [place, `by:${this.queueOf({place})}`] : [place];
    for (const tally of places.map((each) => this._tally(each))) {
      tally[kind] += 1;
      tally.last = {step, kind, program: place};
    }
  }

  // A rejected message is a failure of its consumer, although its step is already somewhere else.
  _noteHolder(step) {
    const holder = this._holders.get(step.copy);
    this._holders.delete(step.copy);
    if (step.state === "held") {
      this._holders.set(step.copy, step.place);
    } else if (holder && step.reason === "rejected") {
      this._count(holder, "failed", step);
    }
  }

  // A route begins when a message is published, or when a queue dead-letters one.
  _noteRoute(step) {
    const isPublished = step.state === "published";
    const entrance = isPublished ? step.place : step.via[0]?.source;
    const isSameMessage = () => this._routes.get(entrance)?.step.firstCopy === step.firstCopy;
    if (isPublished && step.copy === step.firstCopy && !isSameMessage()) {
      this._routes.set(entrance, {step, links: new Set()});
      this._countPublish(step);
    } else if (entrance?.startsWith("queue:")) {
      this._routes.set(entrance, {step, links: new Set()});
    }
    if (isSameMessage()) {
      step.via.forEach(({id}) => this._routes.get(entrance).links.add(id));
    }
  }

  _countPublish({publisher, place}) {
    const isForeign = this._foreign.has(publisher);
    this._tally(`publisher:${isForeign ? publisher : KIT_PUBLISHER}`).published += 1;
    if (!isForeign) {
      this.kitTargets.add(place);
    }
  }

  // Return the first step of the latest message in an exchange, if there was one.
  lastPublish(exchange) {
    return this._routes.get(exchange)?.step;
  }

  // Return whether the latest message of any exchange has passed through this link.
  isLit({id}) {
    return [...this._routes.values()].some(({links}) => links.has(id));
  }

  // Measure the pauses for as long as one copy is delivered to one process again and again.
  _noteDelivery(step, tally) {
    const {last, returns, pauses} = tally.deliveries;
    const isSame = last?.copy === step.copy && last.place === step.place;
    if (isSame && returns === tally.again) {
      return; // it has not returned to its queue, so this step is a remark on the same delivery
    }
    tally.deliveries = {last: step, returns: tally.again,
      pauses: isSame ? [...pauses, step.at - last.at].slice(-MAX_PAUSES) : []};
  }

  // place: that of a program, or "by:QUEUE", for which the consumer that answered last counts.
  isForeign(place) {
    return this._foreign.has((this.at(place).last?.program ?? place).replace("program:", ""));
  }

  // Return the queue that a step is about; "" at the exchange.
  queueOf({place}) {
    return this._queues.get(place) ?? (place.startsWith("queue:") ? place.replace("queue:", "") : "");
  }

  // place: a step's, or "by:QUEUE" for all consumers of a queue together.
  at(place) {
    return this._tallies.get(place) ?? emptyTally();
  }

  // Return the consumer's latest line of output, or else its latest reply to the broker.
  lastLine(place, queue) {
    const {step, kind} = this.at(place).last ?? {};
    const name = step?.name || (step && labelOf(step, "") && `«${labelOf(step)}»`) || "un evento";
    if (kind === "received") {
      return `recibió ${name}`;
    }
    if (kind === "done" || kind === "duplicates") {
      return this._printed.lines[queue]?.[step.short]
        ?? `dio ${kind === "done" ? "el" : "otro"} ack de ${name}`;
    }
    return kind === "failed" ? `falló con ${name}` : "";
  }

  _kindOf(step) {
    if (Object.hasOwn(REASON_KINDS, step.reason)) {
      return REASON_KINDS[step.reason];
    }
    const before = this.at(step.place).last?.step;
    if (before?.copy === step.copy && before.state === step.state && step.state !== "queued") {
      return ""; // a remark on the previous step
    }
    if (step.state === "queued") {
      const isCounted = step.comeback === "replayed" && before?.copy === step.copy;
      return isCounted ? "" : step.comeback;
    }
    return ["published", "held"].includes(step.state) ? "" : step.state;
  }

  _tally(place) {
    if (!this._tallies.has(place)) {
      this._tallies.set(place, emptyTally());
    }
    return this._tallies.get(place);
  }
}

function emptyTally() {
  return {done: 0, duplicates: 0, failed: 0, waiting: 0, dead: 0, lost: 0, gone: 0, again: 0,
    replayed: 0, survived: 0, published: 0, received: 0, unroutable: 0, unknown: 0, longest: 0,
    last: null, deliveries: {last: null, returns: 0, pauses: []}};
}
