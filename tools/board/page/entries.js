// What the page is told: steps and scenes (tools/trace/entries.py). An entry that is not as it
// should be becomes one that can be shown, or null.

export const STATE_WORDS = {
  published: "publicado",
  queued: "listo",
  held: "sin ack",
  done: "ack",
  failed: "falló",
  waiting: "espera",
  dead: "mensaje fallido",
  lost: "perdido",
  gone: "borrado",
};
export const LEAVING = new Set(["done", "failed", "lost", "gone"]);
export const EMPTY_SCENE = {
  n: 0, at: 0, broker: "up", exchange: "user_events", queues: [], programs: [], busy: false,
  rates: {}, notice: "",
};

export function readEntry(raw) {
  const step = raw?.step;
  const scene = raw?.scene;
  if (step && text(step.copy) && text(step.place) && Object.hasOwn(STATE_WORDS, step.state)) {
    return {n: number(step.n), at: number(step.at), step: readStep(step)};
  }
  if (scene && Array.isArray(scene.queues) && Array.isArray(scene.programs)) {
    return {n: number(scene.n), at: number(scene.at), scene: readScene(scene)};
  }
  return null;
}

function readStep(raw) {
  return {
    n: number(raw.n), at: number(raw.at), copy: text(raw.copy), message: text(raw.message),
    short: text(raw.short), name: text(raw.name), state: raw.state, place: text(raw.place),
    why: text(raw.why), again: raw.again === true, due: number(raw.due),
    attempt: number(raw.attempt) || 1, replays: number(raw.replays), origin: text(raw.origin),
    word: text(raw.word), reason: text(raw.reason),
  };
}

function readScene(raw) {
  return {
    n: number(raw.n), at: number(raw.at), broker: text(raw.broker) || "up",
    exchange: text(raw.exchange), queues: raw.queues.filter(hasName).map(readQueue),
    programs: raw.programs.filter((program) => text(program?.id)).map(readProgram),
    busy: raw.busy === true, rates: raw.rates ?? {}, notice: text(raw.notice),
  };
}

export function readQueue(raw) {
  const retries = Array.isArray(raw.retries) ? raw.retries : [];
  return {
    name: text(raw.name), ready: number(raw.ready), unacked: number(raw.unacked),
    delay_s: number(raw.delay_s), bound: raw.bound !== false, kind: text(raw.kind),
    missing: raw.missing === true, retries: retries.filter(hasName).map(readQueue),
  };
}

function readProgram(raw) {
  return {
    id: text(raw.id), name: text(raw.name), role: text(raw.role), queue: text(raw.queue),
    ours: raw.ours === true, slow: raw.slow === true, gone: text(raw.gone),
  };
}

function hasName(queue) {
  return text(queue?.name) !== "";
}

function text(value) {
  return typeof value === "string" ? value : "";
}

function number(value) {
  return Number.isFinite(value) ? value : 0;
}
