// Each button has a key, which «Teclas» shows. A letter only chooses its button, and Enter presses it:
// a name that is typed beside its field must break nothing.

import {byId, make} from "./dom.js";
import {hasKeys} from "./switches.js";

const KEY_WORDS = {" ": "espacio"};
const TYPING_MS = 1500; // a key that follows a letter so soon is part of a word
const ALONE_MS = 600; // P needs no Enter if no key follows it for so long
const ONLY_TYPED = "Para escribir un nombre, pulsa antes en su casilla.";
const typing = {until: 0, undo: null, say: null};

export function suspendKeys() {
  typing.until = performance.now() + TYPING_MS;
}

export function keyCap(key) {
  const cap = make("kbd", "", KEY_WORDS[key] ?? key.toUpperCase());
  cap.setAttribute("aria-hidden", "true");
  return cap;
}

// say(sentence): what a key has done.
export function listenToKeys(say) {
  typing.say = say;
  for (const element of document.querySelectorAll(":is(header, #time, #lesson) [data-key]")) {
    element.append(keyCap(element.dataset.key));
  }
  document.addEventListener("keydown", (event) => {
    if (document.querySelector("dialog[open]")) {
      return;
    }
    if (event.key === "Escape") {
      forgetLetter();
      leave(event.target);
    } else if (hasKeys() && !isField(event.target)) {
      press(event);
    }
  });
  restAfterMouse();
}

// A field, or what was opened below the diagram.
function leave(element) {
  if (isField(element)) {
    element.blur();
  } else {
    document.querySelector("#story > :not([hidden]) .close")?.click();
  }
}

function press(event) {
  const {key, target} = event;
  if (key === "Enter" || key === "Tab") {
    typing.until = 0;
  }
  if (event.ctrlKey || event.altKey || event.metaKey || event.repeat
      || (key.length > 1 && key !== "Dead")) {
    return;
  }
  const button = document.querySelector(
    `:not([inert] *, [hidden])[data-key="${CSS.escape(key.toLowerCase())}"]`);
  const isLetter = /\p{L}/u.test(key);
  const isInWord = performance.now() < typing.until;
  forgetLetter();
  if (isLetter) {
    suspendKeys();
  }
  if (isInWord) {
    event.preventDefault();
    if (isLetter) {
      typing.say(ONLY_TYPED);
    }
  } else if (button && isLetter) {
    chooseByLetter(button);
  } else if (button && !(key === " " && target.matches("button"))) { // that one presses itself
    event.preventDefault();
    button.click();
  }
}

function chooseByLetter(button) {
  if (button.dataset.key === "p") {
    const timer = setTimeout(() => {
      typing.until = 0;
      button.click();
    }, ALONE_MS);
    typing.undo = () => clearTimeout(timer);
  } else {
    for (const id of ["more", "kit-queues"]) { // either may have hidden it
      if (!button.offsetParent && byId(id).offsetParent
          && byId(id).matches("[aria-pressed=false]")) {
        byId(id).click();
      }
    }
    button.focus();
    typing.undo = () => button.blur();
    typing.say(`Enter: ${button.getAttribute("aria-label") ?? button.firstChild.textContent}.`);
  }
}

function forgetLetter() {
  typing.undo?.();
  typing.undo = null;
}

function isField(element) {
  return element.matches("input:not([type=range]), select, textarea");
}

// Who uses the mouse presses a key next: it must not press the same button again, nor change what was
// chosen from a list.
function restAfterMouse() {
  let withMouse = false;
  document.addEventListener("pointerdown", () => {
    withMouse = true;
    typing.until = 0; // a click ends a word
  }, true);
  document.addEventListener("keydown", () => {
    withMouse = false;
  }, true);
  for (const event of ["click", "change"]) {
    document.addEventListener(event, ({target}) => {
      const used = target.closest(event === "click" ? "button, a" : "select, [type=range]");
      if (withMouse) {
        used?.blur();
      }
    }, true);
  }
}
