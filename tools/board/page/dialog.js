// A modal question. It is answered only by a click on an answer or by its number. The key or click
// that opened it must not answer it, even if it is repeated.

import {byId, make} from "./dom.js";
import {keyCap, suspendKeys} from "./keys.js";

const CANCELLED = -1;
export const DOUBLED_MS = 500; // a key or click within this time counts as an accidental repeat
const asking = {
  finish: null, // ends the open question with this choice
  lastKey: "",
  lastKeyAt: -Infinity,
  wasClicked: false, // the last click began in the dialog
};

// Returns the number of the choice, from 0 on, or -1 if there was none.
export function showModal(title, words, choices) {
  const dialog = byId("question");
  const isOverAnother = dialog.open;
  const openedAt = performance.now();
  asking.finish?.(CANCELLED);

  const list = make("div", "choices");
  choices.forEach((choice, index) => {
    const button = make("button", "", choice);
    button.prepend(keyCap(String(index + 1)));
    button.disabled = true;
    button.onclick = ({detail: clicks}) => clicks < 2 && asking.finish(index);
    setTimeout(() => (button.disabled = false), DOUBLED_MS);
    list.append(button);
  });
  const cancel = make("button", "cancel", "Cancelar");
  cancel.append(keyCap("esc"));
  cancel.autofocus = true;
  cancel.onclick = ({detail: clicks}) => clicks < 2 && asking.finish(CANCELLED);
  dialog.replaceChildren(make("h2", "", title), words, list, cancel);

  dialog.onkeydown = (event) => {
    suspendKeys(); // behind the dialog, the key means something else, also when it is pressed twice
    const isSameKey = event.key === asking.lastKey;
    const since = Math.max(openedAt, isSameKey ? asking.lastKeyAt : 0);
    const isTooSoon = (isSameKey || isOverAnother) && performance.now() < since + DOUBLED_MS;
    const index = Number(event.key) - 1;
    if (event.repeat) {
      event.preventDefault();
    } else if (index in choices && !isTooSoon && !(event.ctrlKey || event.altKey || event.metaKey)) {
      asking.finish(index);
    }
    noteKey(event);
    event.stopPropagation();
  };
  // This event comes late, perhaps when the next question is already open.
  dialog.onclose = () => dialog.open || asking.finish?.(CANCELLED);
  dialog.showModal();
  return new Promise((resolve) => {
    asking.finish = (choice) => {
      asking.finish = null;
      dialog.close();
      resolve(choice);
    };
  });
}

function noteKey({key}) {
  asking.lastKey = key;
  asking.lastKeyAt = performance.now();
}

document.addEventListener("keydown", noteKey);
document.addEventListener("pointerdown", () => (asking.lastKey = ""));
// The second half of a double click on an answer must not press a button that was behind it.
document.addEventListener("click", (event) => {
  if (event.detail < 2) {
    asking.wasClicked = byId("question").contains(event.target);
  } else if (asking.wasClicked) {
    event.preventDefault();
    event.stopPropagation();
  }
}, true);
