// The keys of the bindings. Those that the latest message has matched are highlighted.

import {breakable, make} from "./dom.js";

const MAX_KEYS = 4; // on one arrow; a key that matches is always shown

// Return the labels for the links between two boxes.
export function keyLabels(links, scene, work) {
  const keyed = links.filter(({key}) => key);
  const shown = keyed.filter((link, index) => index < MAX_KEYS || work.isLit(link));
  const labels = shown.map((link) => {
    const label = make("bdi", work.isLit(link) ? "key lit" : "key");
    label.append(...breakable(scene.labels.get(link.key) ?? link.key));
    return label;
  });
  if (shown.length < keyed.length) {
    labels.push(make("span", "key", `+${keyed.length - shown.length}`));
  }
  return labels;
}

// Return one element for each exchange that these links to a queue come from. arrows.js draws an
// arrow through each.
export function bindingElements(links, scene, work) {
  return [...new Set(links.map(({source}) => source))].map((source) => {
    const own = links.filter((link) => link.source === source);
    const element = make("div", own.some((link) => work.isLit(link)) ? "binding lit" : "binding");
    element.dataset.source = source;
    element.append(...keyLabels(own, scene, work));
    return element;
  });
}
