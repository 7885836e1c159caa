// Elements, times and sentences. What comes from an event is only ever text.

export function byId(id) {
  return document.getElementById(id);
}

export function make(tag, className = "", text = "") {
  const element = document.createElement(tag);
  element.className = className;
  element.textContent = text;
  return element;
}

// Only if it changed: a screen reader reads what is written again.
export function setText(element, text) {
  if (element.textContent !== text) {
    element.textContent = text;
  }
}

const CLOCK = new Intl.DateTimeFormat("es", {timeStyle: "medium", hour12: false});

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

export function plural(count, one, many) {
  return `${count.toLocaleString("es")} ${count === 1 ? one : many}`;
}

// A sentence with a user's name in it, which may be written from right to left.
export function sentence(text, name) {
  const paragraph = make("span", "sentence");
  const parts = name ? text.split(name) : [text];
  parts.forEach((part, index) => {
    if (index) {
      paragraph.append(make("bdi", "", name));
    }
    paragraph.append(part);
  });
  return paragraph;
}
