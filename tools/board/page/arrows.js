// The lines between the boxes: where messages go.

import {byId} from "./dom.js";

const HEAD = 0.35; // rem

export function drawArrows(diagram, places) {
  const boxOf = (selector, parent = diagram) => {
    const element = parent.querySelector(selector);
    return element && places.boxOf(element);
  };
  const publisher = boxOf("#publishers");
  const exchange = boxOf("#exchange");
  const centre = exchange.x + exchange.width / 2;
  const arrows = [];
  const starts = [];
  const consumers = boxOf("#consumers-title");
  const gutter = consumers.x - places.rem / 2;
  let failsY = 0; // where the way to the dead letters begins
  for (const queue of diagram.querySelectorAll(".queue:not(.missing, [hidden])")) {
    const line = boxOf(".waiting-line", queue);
    const lanes = boxOf(".retries:not([hidden])", queue);
    const y = line.y + line.height / 2;
    if (queue.classList.contains("dead-letters")) {
      if (failsY) {
        starts.push(path("line fails", `M${consumers.x} ${failsY} H${gutter}`));
        arrows.push(["fails", gutter, failsY, line.x + line.width, y]);
      }
      continue;
    }
    arrows.push(["flow", line.x + line.width, y, consumers.x, y]);
    if (lanes) {
      const lanesY = lanes.y + lanes.height / 2;
      failsY ||= lanesY;
      arrows.push(["fails", consumers.x, lanesY, lanes.x + lanes.width, lanesY]);
    } else if (!failsY && queue.classList.contains("has-failures")) {
      failsY = line.y + line.height * 0.8;
    }
    if (queue.dataset.bound === "true") {
      arrows.push(["flow", exchange.x + exchange.width, y, line.x, y]);
    }
  }
  const head = HEAD * places.rem;
  byId("arrows").replaceChildren(...starts,
    path("line flow", `M${centre} ${publisher.y + publisher.height} V${exchange.y - head}`),
    path("head flow", `M${centre} ${exchange.y} l${-head} ${-head * 1.6} h${head * 2}z`),
    ...arrows.flatMap(([kind, ...points]) => arrow(kind, places.rem, ...points)));
}

// Down or up first, then to the side.
function arrow(kind, rem, x1, y1, x2, y2) {
  const head = HEAD * rem * Math.sign(x2 - x1);
  return [
    path(`line ${kind}`, `M${x1} ${y1} V${y2} H${x2 - head}`),
    path(`head ${kind}`, `M${x2} ${y2} l${-head * 1.6} ${-HEAD * rem} v${HEAD * rem * 2}z`),
  ];
}

function path(kind, d) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", "path");
  element.setAttribute("class", kind);
  element.setAttribute("d", d);
  return element;
}
