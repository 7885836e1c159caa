// Format times, durations and counts in Spanish.

const CLOCK = new Intl.DateTimeFormat("es", {timeStyle: "medium", hour12: false});
const COUNT = new Intl.NumberFormat("es");

export function clock(at) {
  return at ? CLOCK.format(at * 1000) : "";
}

export function duration(seconds) {
  if (seconds < 0.1) {
    return `${Math.round(seconds * 1000)} ms`;
  }
  const digits = seconds < 10 ? 1 : 0;
  return `${seconds.toLocaleString("es", {
    minimumFractionDigits: digits, maximumFractionDigits: digits})} s`;
}

// Write a count of what has happened. isPartial: it may be too low, which only work.js decides.
export function total(text, isPartial, isBrief = false) {
  return isPartial ? `${isBrief ? "≥" : "al menos "}${text}` : text;
}

export function plural(count, one, many) {
  return `${COUNT.format(count)} ${count === 1 ? one : many}`;
}
