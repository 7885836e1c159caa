// What a dot looks like: a sign for its state, the name and the short id, and a word if there is
// something to say about it.

import {make, setText} from "./dom.js";
import {LEAVING, STATE_WORDS} from "./entries.js";

// A dot has one of four forms, by the room that there is: "full", "brief" (no id), "short" (only the
// first word of a long name) or "small" (only the sign). The sizes are in rem, as in dots.css.
const SMALL_WIDTH = 1.75;
const WORD_GAP = 0.4;
const WIDEST_NAME = 10;
const SHORT_NAME = 8; // characters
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

// The name of its sign and colour.
export function lookOf(step) {
  return step.state === "queued" && step.again ? "again" : step.state;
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

// What stands beside the sign, as [class, text].
function wordsOf(step, form) {
  const name = step.name || "evento";
  if (form === "small" || form === "short") {
    return [["name", form === "short" && name.length > SHORT_NAME ? name.split(" ")[0] : name]];
  }
  const tag = LEAVING.has(step.state) ? STATE_WORDS[step.state] : tagOf(step);
  return [["name", name], ["id", form === "full" ? step.short : ""], ["tag", tag]]
    .filter(([, text]) => text);
}

// In rem. font: that of the page, in bold and at 1 rem, as {css, rem}.
export function dotWidth(step, form, font) {
  if (form === "small") {
    return SMALL_WIDTH;
  }
  if (ruler.font !== font.css) {
    ruler.font = font.css;
  }
  return wordsOf(step, form).reduce((width, [, text]) => width + WORD_GAP
    + Math.min(WIDEST_NAME, ruler.measureText(text).width / font.rem), SMALL_WIDTH + WORD_GAP);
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
  dot.setAttribute("aria-label", [step.name || "evento", step.short,
    `${STATE_WORDS[step.state]} en ${place}`, tagOf(step)].filter(Boolean).join(", "));
}

// The ring empties, and has the seconds in it that are left.
export function countDown(dot, left, delay) {
  setText(dot.querySelector(".seconds"), String(Math.ceil(left)));
  dot.style.setProperty("--left", (delay ? Math.min(1, left / delay) : 0).toFixed(3));
}
