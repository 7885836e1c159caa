// Draw Outcomes in a box. The list never makes its box grow: it takes the fullest form that fits.

import {make} from "./dom.js";
import {labelOf, sign} from "./dot.js";
import {plural, total} from "./format.js";

// Each kind has a sign, and the words after a count of one and of many. `past` is what happened to a
// message, if those words do not say it. The totals stand in this order.
const KINDS = new Map(Object.entries({
  processed: {look: "done", one: "procesado", many: "procesados"},
  acked: {look: "done", one: "ack", many: "acks"},
  received: {look: "done", one: "recibido", many: "recibidos"},
  duplicate: {look: "duplicate", one: "duplicado", many: "duplicados"},
  failed: {look: "failed", one: "fallo", many: "fallos", past: "falló"},
  rejected: {look: "again", one: "rechazo", many: "rechazos", past: "rechazado"},
  interrupted: {look: "again", one: "volvió sin ack", many: "volvieron sin ack"},
  // These are the values of PublishedMessage.answer in tools/trace/log/entries.py.
  confirmed: {look: "done", one: "confirmado", many: "confirmados"},
  unasked: {look: "published", one: "enviado, sin confirmación", many: "enviados, sin confirmación"},
  committed: {look: "published", one: "en una transacción", many: "en transacciones"},
  resent: {look: "again", one: "enviado otra vez", many: "enviados otra vez"},
  returned: {look: "lost", one: "devuelto", many: "devueltos"},
  nacked: {look: "dead", one: "con nack", many: "con nack"},
  unanswered: {look: "unknown", one: "sin respuesta", many: "sin respuesta"},
  awaited: {look: "waiting", one: "por confirmar", many: "por confirmar"},
}));
const MAX_NAME = 10; // characters; of a longer one, only the first word is drawn
const MAX_LABEL = 18;
const LARGE_SIZES = [1.75, 1.5, 1.3125]; // rem; each is larger than a lesson's text
const SMALL_SIZE = 1;
const SLACK_PX = 2; // a browser rounds the height of a line up
const REDRAW_MS = 400; // between two changes of a list; nobody can read faster
const lists = new WeakMap(); // element -> what it has to draw, and what it has drawn

export function outcomeList() {
  return make("ul", "outcomes");
}

// Give a list its outcomes. They are drawn by fitOutcomes(), once the boxes have their sizes.
export function showOutcomes(list, outcomes) {
  lists.set(list, Object.assign(lists.get(list) ?? {named: 0}, {outcomes}));
  list.parentElement.classList.toggle("has-outcomes", outcomes.totals.size > 0);
}

export function describeTotals(outcomes) {
  return totalsOf(outcomes).map(({text}) => text).join(", ");
}

export function fitOutcomes(list) {
  const state = lists.get(list);
  const size = [list.clientWidth, list.clientHeight].join();
  if (!state || !list.clientWidth || (state.isThrottled && size === state.size)) {
    return;
  }
  const {outcomes} = state;
  const totals = describeTotals(outcomes);
  const content = JSON.stringify([totals, outcomes.latest.map(({n, kind}) => [n, kind])]);
  if (content !== state.content || size !== state.size) {
    list.title = totals;
    drawFullestForm(list, state);
    Object.assign(state, {content, size, named: list.querySelectorAll(".name").length});
    throttle(list, state);
  }
}

// A form that names every message is preferred to totals, and then large letters to details.
function drawFullestForm(list, state) {
  const fits = (size) => {
    list.style.setProperty("--size", `${size}rem`);
    return list.scrollWidth <= list.clientWidth && list.scrollHeight <= list.clientHeight + SLACK_PX;
  };
  for (const [forms, sizes] of [
    [completeForms, LARGE_SIZES], [completeForms, [SMALL_SIZE]],
    [formsWithTotals, LARGE_SIZES.slice(-1)], [formsWithTotals, [SMALL_SIZE]],
  ]) {
    for (const items of forms(state)) {
      list.replaceChildren(...items);
      if (sizes.some(fits)) {
        return;
      }
    }
  }
  // Where only the numbers fit, they still say that they are too low: in words, or with a sign.
  const {outcomes} = state;
  for (const isBrief of [false, true]) {
    list.replaceChildren(...totalsOf(outcomes).map(({kind, count}) => (
      item(kind, make("strong", "outcome", total(String(count), outcomes.isPartial, isBrief))))));
    if (fits(SMALL_SIZE)) {
      return;
    }
  }
}

// Outcomes that arrive in the next REDRAW_MS are drawn together, at the end of that time.
function throttle(list, state) {
  clearTimeout(state.timer);
  state.isThrottled = state.outcomes.totals.size > 0;
  state.timer = setTimeout(() => {
    state.isThrottled = false;
    fitOutcomes(list);
  }, REDRAW_MS);
}

// Yield the items of each form that has all outcomes, from the fullest to the briefest.
function* completeForms({outcomes}) {
  const {isPartial} = outcomes;
  const latest = outcomes.latest.filter(({kind}) => KINDS.has(kind));
  const isAll = !isPartial && latest.length === outcomes.count;
  const merged = !isPartial && outcomes.merged?.some(({times}) => times > 1) && outcomes.merged;
  for (const all of [isAll && latest, merged].filter(Boolean)) {
    yield all.map((outcome) => fullItem(outcome, true));
    if (new Set(all.map(shortLabel)).size === new Set(all.map(({message}) => message)).size) {
      yield all.map((outcome) => fullItem(outcome, false)); // the names alone tell them apart
    }
  }
}

// Yield the totals with the names of the latest messages, each time with one name less.
function* formsWithTotals({outcomes, named}) {
  const latest = outcomes.latest.filter(({kind}) => KINDS.has(kind));
  const totals = totalsOf(outcomes);
  const last = latest.filter((outcome, index) => !outcome.name || !latest.slice(index + 1).some(
    ({kind, message}) => kind === outcome.kind && message === outcome.message));
  // Under a steady stream, about as many names fit as last time. Each attempt costs a layout.
  const isStream = (outcomes.isPartial || latest.length < outcomes.count) && named > 0;
  for (let count = Math.min(last.length, isStream ? named + 1 : Infinity); count >= 0; count -= 1) {
    yield [...totals.map(({kind, text}) => item(kind, make("strong", "outcome", text))),
      ...last.slice(last.length - count).map((outcome) => item(outcome.kind, nameOf(outcome)))];
  }
}

function totalsOf({totals, isPartial}) {
  return [...KINDS].filter(([kind]) => totals.has(kind)).map(([kind, {one, many}]) => ({
    kind, count: totals.get(kind),
    text: total(plural(totals.get(kind), one, many), isPartial)}));
}

// Only an event has an id. Two other messages with the same text are not copies of each other.
function fullItem(outcome, withId) {
  const id = withId && outcome.name ? [make("bdi", "id", outcome.short)] : [];
  return item(outcome.kind, nameOf(outcome), ...id, make("span", "outcome", describe(outcome)));
}

function describe({kind, times = 1, attempt, replays}) {
  const {one, past = one} = KINDS.get(kind);
  const replay = replays ? "reenviado, " : "";
  if (times > 1) {
    return `${replay}${past} ${times.toLocaleString("es")} veces`;
  }
  return kind === "failed" && !replays ? `falló en el intento ${attempt}` : `${replay}${past}`;
}

function item(kind, ...parts) {
  const element = make("li", kind);
  element.append(sign(KINDS.get(kind).look), ...parts.flatMap((part) => [" ", part]));
  return element;
}

function nameOf(outcome) {
  return make("bdi", "name", shortLabel(outcome));
}

function shortLabel(outcome) {
  const {name} = outcome;
  const characters = [...name.length > MAX_NAME ? name.trim().split(" ")[0] : labelOf(outcome)];
  const isLong = characters.length > MAX_LABEL;
  return isLong ? `${characters.slice(0, MAX_LABEL - 1).join("")}…` : characters.join("");
}
