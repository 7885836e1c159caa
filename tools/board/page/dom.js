// Create and update elements. Data from a message is always inserted as text, never as HTML.

export function byId(id) {
  return document.getElementById(id);
}

export function make(tag, className = "", text = "") {
  const element = document.createElement(tag);
  element.className = className;
  element.textContent = text;
  return element;
}

// Unchanged text is not written again, because a screen reader would read it again.
export function setText(element, text) {
  if (element.textContent !== text) {
    element.textContent = text;
  }
}

// Return a sentence in which the user's name is isolated, as it may run from right to left.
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

// Return the nodes of a name that may be broken after an underscore.
export function breakable(name) {
  return name.split(/(?<=_)/).flatMap(
    (part, index) => (index ? [document.createElement("wbr"), part] : [part]));
}
