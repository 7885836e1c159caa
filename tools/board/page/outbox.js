// The outbox of users_service.py, in the lesson that runs it. The broker knows nothing of it.

import {byId, make} from "./dom.js";
import {sign} from "./dot.js";
import {plural} from "./format.js";

const MAX_NAMES = 3;
let drawn = "";

// outbox: {users, waiting}, where `waiting` has the name in each event; or undefined to hide it.
export function showOutbox(outbox) {
  byId("outbox").hidden = !outbox;
  if (!outbox || JSON.stringify(outbox) === drawn) {
    return;
  }
  drawn = JSON.stringify(outbox);
  const {users, waiting} = outbox;
  const events = make("p", "", waiting.length ? "Bandeja de salida: " : "Bandeja de salida vacía");
  for (const name of waiting.slice(0, MAX_NAMES)) {
    events.append(sign("published"), make("bdi", "name", name));
  }
  events.append(waiting.length > MAX_NAMES ? `+${waiting.length - MAX_NAMES}` : "");
  const stored = plural(users, "usuario guardado", "usuarios guardados");
  byId("outbox").replaceChildren(make("p", "", `users_service.py: ${stored}`), events);
}
