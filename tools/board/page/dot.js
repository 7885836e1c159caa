// Render a dot: a sign for its state, its label and short id, and a tag such as «reentregado».

import {make, setText} from "./dom.js";
import {LEAVING, STATE_WORDS} from "./entries.js";
import {DEFAULT_EXCHANGE} from "./layout.js";

// A dot has one of four forms, by the room that there is: "full", "brief" (no id), "short" (only the
// first word of a long name) or "small" (only the sign). The sizes are in rem, as in dots.css.
const SMALL_WIDTH = 1.75;
const WORD_GAP = 0.4;
const WIDEST_NAME = 10;
const WIDEST_KEY = 14;
const SHORT_NAME = 8; // characters
const REASON_WORDS = {unroutable: "sin cola", "auto-acked": "entregado", unknown: "no se sabe"};
const ruler = document.createElement("canvas").getContext("2d");

export function sign(look) {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  const use = document.createElementNS("http://www.w3.org/2000/svg", "use");
  use.setAttribute("href", `#sign-${look}`);
  svg.setAttribute("class", `sign ${look}`);
  svg.setAttribute("aria-hidden", "true");
  svg.append(use);
  return svg;
}

// Return the name of the step's sign and colour.
export function lookOf(step) {
  if (step.reason === "unknown") {
    return "unknown";
  }
  return step.comeback === "again" ? "again" : step.state;
}

export function tagOf(step) {
  if (step.state !== "queued" && step.state !== "held") {
    return "";
  }
  if (step.again) {
    return "reentregado";
  }
  if (step.attempt > 1) {
    return `intento ${step.attempt}`;
  }
  return step.replays ? "reenviado" : "";
}

// A message is called by its user. Without one, it is called by the key that routes it, or by its text.
export function labelOf({name, key, text, exchange}, otherwise = "evento") {
  return name || (exchange !== DEFAULT_EXCHANGE && key) || text || otherwise;
}

export function stateWord({state, reason}) {
  return REASON_WORDS[reason] ?? STATE_WORDS[state];
}

// Return the texts beside the sign, each as [class, text].
function wordsOf(step, form) {
  const name = labelOf(step);
  if (form === "small" || form === "short") {
    const isLong = form === "short" && step.name.length > SHORT_NAME;
    return [["name", isLong ? name.split(" ")[0] : name]];
  }
  const tag = LEAVING.has(step.state) ? stateWord(step) : tagOf(step);
  const key = step.name && step.exchange !== DEFAULT_EXCHANGE && step.key;
  return [["name", name], ["id", form === "full" ? key || step.short : ""], ["tag", tag]]
    .filter(([, text]) => text);
}

// Return the width in rem. `font` is the page's bold font at 1 rem, as {css, rem}.
export function dotWidth(step, form, font) {
  if (form === "small") {
    return SMALL_WIDTH;
  }
  if (ruler.font !== font.css) {
    ruler.font = font.css;
  }
  const widest = step.name ? WIDEST_NAME : WIDEST_KEY;
  return wordsOf(step, form).reduce((width, [, text]) => width + WORD_GAP
    + Math.min(widest, ruler.measureText(text).width / font.rem), SMALL_WIDTH + WORD_GAP);
}

export function makeDot(copy) {
  const dot = make("button", "dot");
  dot.type = "button";
  dot.tabIndex = -1;
  dot.dataset.copy = copy;
  return dot;
}

export function renderDot(dot, step, form, place) {
  dot.className = `dot ${lookOf(step)} ${form}`;
  dot.replaceChildren(sign(lookOf(step)), make("span", "seconds"),
    ...wordsOf(step, form).map(([kind, text]) => make("bdi", kind, text)));
  dot.setAttribute("aria-label", [labelOf(step), step.short,
    `${stateWord(step)} en ${place}`, tagOf(step)].filter(Boolean).join(", "));
}

// Show the remaining seconds inside a ring that empties.
export function countDown(dot, left, delay) {
  setText(dot.querySelector(".seconds"), String(Math.ceil(left)));
  dot.style.setProperty("--left", (delay ? Math.min(1, left / delay) : 0).toFixed(3));
}
