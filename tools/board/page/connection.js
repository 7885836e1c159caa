// The board at the other end: its log arrives as server-sent events, orders go back.

const RECONNECT_MS = 1000;
// A browser opens six connections to a board, for all its pages, and a frozen broker lets an order
// wait for a minute: the one that thaws it must find a connection.
const MAX_OPEN_REQUESTS = 3;
const NOT_FOUND = 404;
const DISCONNECTED = "Sin conexión con el tablero: lo que se ve ya no cambia. Se conecta otra vez…";
const REPLACED = "Este tablero se cerró, y lo que se ve ya no cambia. Abre la dirección nueva, que"
  + " está en la terminal de «kit.py board».";
const waiting = []; // for their answers, the oldest first

// onProblem(sentence) is told why no entries arrive, or "" when they do again.
//
// The browser connects again by itself and tells what it had heard last; but not after an error
// response, so it is done here then.
export function listenToLog(lastNumber, onEntries, onProblem) {
  const source = new EventSource(`log?after=${lastNumber()}`);
  source.addEventListener("open", () => onProblem(""));
  source.addEventListener("message", ({data}) => onEntries(entriesIn(data)));
  source.addEventListener("error", async () => {
    onProblem(DISCONNECTED);
    if (source.readyState !== EventSource.CLOSED) {
      return;
    }
    if (await isReplaced()) {
      onProblem(REPLACED);
    } else {
      setTimeout(() => listenToLog(lastNumber, onEntries, onProblem), RECONNECT_MS);
    }
  });
}

// Each board has an address of its own, so the next one on this port does not know this page's.
async function isReplaced() {
  const response = await fetch("lesson").catch(() => null);
  return response?.status === NOT_FOUND;
}

// Return the board's JSON for a route, or null if it gives none. listenToLog() reports the cause.
export async function fetchJson(route) {
  try {
    const response = await fetch(route);
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}

function entriesIn(data) {
  try {
    const entries = JSON.parse(data);
    return Array.isArray(entries) ? entries : [];
  } catch {
    return [];
  }
}

// Returns {ok, sentence, question, title, yes, asked}; null if later orders needed the connection.
export async function send(order) {
  const own = new AbortController();
  waiting.push(own);
  if (waiting.length > MAX_OPEN_REQUESTS) {
    waiting.shift().abort();
  }
  try {
    const response = await fetch("do", {
      method: "POST", headers: {"Content-Type": "application/json"}, body: JSON.stringify(order),
      signal: own.signal});
    const {line, error, question, title, yes, asked} = await response.json();
    return {ok: response.ok, sentence: line ?? error ?? "", question, title, yes, asked};
  } catch {
    return own.signal.aborted ? null : {ok: false, sentence: "El tablero no contesta. Mira si"
      + " «kit.py board» sigue en marcha."};
  } finally {
    waiting.splice(0, waiting.length, ...waiting.filter((each) => each !== own));
  }
}
