// What a consumer has settled, or what a publisher has sent: each message with its outcome.
//
// An outcome has the fields n, message, short, name, key and text of a step, and a `kind`. The kinds
// are in outcome_list.js.

const MAX_LATEST = 12; // no box has room for more
const REPEATING = new Set(["failed", "rejected", "interrupted"]); // the message comes again

export class Outcomes {
  constructor() {
    this.totals = new Map(); // kind -> how many outcomes have it
    this.isPartial = false; // the totals may be too low
    this.latest = []; // oldest first
    // All outcomes, but those that a message has had again and again only once, with their number in
    // `times`. It is null once they are too many.
    this.merged = [];
  }

  // Return what these publishers have sent since an earlier scene. Both are the `sent` of a scene.
  static between(before, publishers) {
    const outcomes = new Outcomes();
    for (const {publisher, totals, latest} of publishers) {
      const earlier = before.find((each) => each.publisher === publisher);
      for (const [kind, count] of totals) {
        outcomes._count(kind, count - (earlier?.totals.get(kind) ?? 0));
      }
      outcomes.latest.push(...latest.filter(({n}) => n > (earlier?.latest.at(-1)?.n ?? 0)));
    }
    outcomes.latest.sort(byNumber);
    outcomes.merged = null;
    return outcomes;
  }

  static sum(parts) {
    const outcomes = new Outcomes();
    parts.forEach(({totals}) => totals.forEach((count, kind) => outcomes.addCount(kind, count)));
    outcomes.latest = parts.flatMap(({latest}) => latest).sort(byNumber).slice(-MAX_LATEST);
    return outcomes;
  }

  add(outcome) {
    this._count(outcome.kind, 1);
    this.latest = [...this.latest, outcome].sort(byNumber).slice(-MAX_LATEST);
    const same = REPEATING.has(outcome.kind) && this.merged?.find(({kind, message, replays}) => (
      kind === outcome.kind && message === outcome.message && replays === outcome.replays));
    if (same) {
      same.times += 1;
    } else if (this.merged?.length < MAX_LATEST) {
      this.merged = [...this.merged, {...outcome, times: 1}].sort(byNumber);
    } else {
      this.merged = null;
    }
    return this;
  }

  // Add outcomes of which only the number is known.
  addCount(kind, count) {
    this._count(kind, count);
    this.merged = null;
  }

  _count(kind, count) {
    if (count > 0) {
      this.totals.set(kind, (this.totals.get(kind) ?? 0) + count);
    }
  }

  get count() {
    return [...this.totals.values()].reduce((sum, count) => sum + count, 0);
  }
}

function byNumber(one, other) {
  return one.n - other.n;
}
