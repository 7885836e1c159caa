// The events that wait in a publisher's outbox. The broker knows nothing of them.

import {byId, make} from "./dom.js";
import {sign} from "./dot.js";
import {plural} from "./format.js";

const MAX_NAMES = 3;
let drawn = "";

// Both are fields of LessonsStatus in tools/board/lessons.py. `outbox` is that of users_service.py,
// and `unconfirmed` that of level 3.
export function showOutbox(outbox, unconfirmed) {
  const shown = outbox ?? (unconfirmed?.count ? unconfirmed : null);
  byId("outbox").hidden = !shown;
  if (!shown || JSON.stringify(shown) === drawn) {
    return;
  }
  drawn = JSON.stringify(shown);
  byId("outbox").replaceChildren(...outbox ? serviceLines(outbox) : publisherLines(unconfirmed));
}

function serviceLines({users, waiting}) {
  const stored = plural(users, "usuario guardado", "usuarios guardados");
  const label = waiting.length ? "Bandeja de salida: " : "Bandeja de salida vacía";
  return [make("p", "", `users_service.py: ${stored}`), eventLine(label, waiting, waiting.length)];
}

function publisherLines({count, names}) {
  const label = `${plural(count, "evento espera", "eventos esperan")} al broker: `;
  const line = eventLine(label, names, count);
  line.className = "unconfirmed";
  return [line];
}

function eventLine(label, names, count) {
  const line = make("p", "", label);
  for (const name of names.slice(0, MAX_NAMES)) {
    const event = make("span"); // so that no line breaks between the sign and the name
    event.append(sign("published"), make("bdi", "name", name));
    line.append(event);
  }
  line.append(count > MAX_NAMES ? `+${count - MAX_NAMES}` : "");
  return line;
}
