// A command to type in a terminal, with a button that copies it.

import {make, setText} from "./dom.js";

export function commandBox(command) {
  const box = make("div", "command");
  const text = make("code");
  for (const word of command.split(" ")) { // a line must not end in the middle of a flag
    text.append(...text.firstChild ? [" "] : [], make("span", "", word));
  }
  const copy = make("button", "primary", "Copiar el comando");
  copy.onclick = async () => {
    try {
      await navigator.clipboard.writeText(command);
      setText(copy, "Copiado: pégalo en la terminal");
    } catch {
      getSelection().selectAllChildren(text);
      setText(copy, "Cópialo con Ctrl-C");
    }
  };
  box.append(text, copy);
  return box;
}
