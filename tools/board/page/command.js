// A command to type in a terminal, or a line for .env, with a button that copies it.

import {make, setText} from "./dom.js";

const COMMAND = {look: "primary", copy: "Copiar el comando", copied: "Copiado: pégalo en la terminal"};
export const SETTING = {look: "", copy: "Copiar la línea", copied: "Línea copiada"};

export function commandBox(command, kind = COMMAND) {
  const box = make("div", "command");
  const text = make("code");
  for (const word of command.split(" ")) { // a line must not end in the middle of a flag
    text.append(...text.firstChild ? [" "] : [], make("span", "", word));
  }
  const copy = make("button", kind.look, kind.copy);
  copy.onclick = async () => {
    try {
      await navigator.clipboard.writeText(command);
      setText(copy, kind.copied);
    } catch {
      getSelection().selectAllChildren(text);
      setText(copy, "Cópialo con Ctrl-C");
    }
  };
  box.append(text, copy);
  return box;
}
