// The board at the other end: its log arrives as server-sent events, orders go back.

const RECONNECT_MS = 1000;
// A browser opens six connections to a board, for all its pages, and a frozen broker lets an order
// wait for a minute: the one that thaws it must find a connection.
const MAX_OPEN_REQUESTS = 3;
const waiting = []; // for their answers, the oldest first

// The browser connects again by itself and tells what it had heard last; but not after an answer
// like 404 or 500, so it is done here then.
export function listenToLog(lastNumber, onEntries, onConnected) {
  const source = new EventSource(`log?after=${lastNumber()}`);
  source.addEventListener("open", () => onConnected(true));
  source.addEventListener("message", ({data}) => onEntries(entriesIn(data)));
  source.addEventListener("error", () => {
    onConnected(false);
    if (source.readyState === EventSource.CLOSED) {
      setTimeout(() => listenToLog(lastNumber, onEntries, onConnected), RECONNECT_MS);
    }
  });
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
