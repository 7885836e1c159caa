// Draw the arrows between the boxes, after the browser has placed these.

import {byId} from "./dom.js";

// In rem
const HEAD = 0.35; // half the width of an arrowhead
const LANE = 0.3; // between the vertical lines of different exchanges
const LANES = 3;
const INSET = 0.6; // an arrow keeps this far from the corner of a box
const RETRY_GAP = 0.7; // below a retry queue, as in diagram.css
const FOLLOW_UP_GAP = 0.2; // above a row

export function drawArrows(diagram, places, links, work) {
  const pen = new Pen(diagram, places);
  drawPublishers(pen, diagram);
  drawBindings(pen, diagram);
  drawConsumers(pen, diagram);
  drawFollowUps(pen, diagram);
  for (const link of links.filter(({target}) => target.startsWith("exchange:"))) {
    const draw = link.kind === "dead-letters" ? drawDeadLettering : drawExchangeBinding;
    draw(pen, link, `${link.kind ? "fails" : "flow"}${work.isLit(link) ? " lit" : ""}`);
  }
  // A highlighted arrow is drawn last, as it may share its way with others.
  byId("arrows").replaceChildren(...pen.paths.toSorted(
    (one, other) => one.classList.contains("lit") - other.classList.contains("lit")));
}

function drawPublishers(pen, diagram) {
  if (diagram.classList.contains("simple")) {
    const [from, to] = [byId("publishers"), diagram.querySelector(".exchange")].map(pen.boxOf);
    if (diagram.querySelector(".publisher")) {
      pen.arrow("flow from-publisher", [to.centre, from.bottom], [to.centre, to.y]);
    }
    return;
  }
  for (const publisher of diagram.querySelectorAll(".publisher")) {
    const from = pen.boxOf(publisher);
    for (const to of JSON.parse(publisher.dataset.targets).map(pen.boxAt)) {
      pen.sideways("flow", [from.right, from.middle], from.right + INSET * pen.rem,
        [to.x, pen.within(to, from.middle)]);
    }
  }
}

function drawBindings(pen, diagram) {
  const exchanges = [...diagram.querySelectorAll(".exchange")].map(({dataset}) => dataset.node);
  for (const binding of diagram.querySelectorAll(".bindings:not([hidden]) .binding")) {
    const {source} = binding.dataset;
    const from = pen.boxAt(source);
    const to = pen.boxOf(binding.parentElement.nextElementSibling.querySelector(".waiting-line"));
    const y = binding.matches(":only-child:empty") ? to.middle : pen.boxOf(binding).middle;
    const lane = from.right + (1 + exchanges.indexOf(source) % LANES) * LANE * pen.rem;
    const startY = from.y <= y && y <= from.bottom ? y : pen.within(from, y);
    pen.sideways(binding.matches(".lit") ? "flow lit" : "flow", [from.right, startY], lane,
      [pen.boxOf(binding).right, y]);
  }
}

// From each queue to its consumers, and the ways of what has failed there.
function drawConsumers(pen, diagram) {
  const {x} = pen.boxOf(byId("consumers-title"));
  const deadLetters = diagram.querySelector(".dead-letters:not(.missing, [hidden])");
  for (const queue of diagram.querySelectorAll(".queue:not(.dead-letters, [hidden])")) {
    const line = pen.boxOf(queue.querySelector(".waiting-line"));
    if (!queue.matches(".missing")) {
      pen.arrow("flow", [line.right, line.middle], [x, line.middle]);
    }
    const exit = [x, pen.boxOf(queue).bottom - INSET * pen.rem]; // failures leave the consumer here
    const retries = [...queue.querySelectorAll(".retries:not([hidden]) .retry")].map(pen.boxOf);
    drawRetries(pen, exit, retries, line);
    if (deadLetters && queue.matches(".has-copied-dead-letter")) {
      const to = pen.boxOf(deadLetters);
      pen.sideways("fails to-dead-letters", exit, x - pen.rem / 2, [to.right, to.middle]);
    }
    if (deadLetters && queue.matches(".has-dead-lettered")) { // the broker's way has no consumer
      const y = Math.min(line.middle + pen.rem, (line.middle + line.bottom) / 2);
      const lane = line.x - 0.8 * pen.rem;
      pen.arrow("fails to-dead-letters", [line.x, y], [lane, y], [lane, pen.boxOf(deadLetters).y]);
    }
  }
}

// What a consumer of the kit publishes returns to its exchange above the consumer's queue.
function drawFollowUps(pen, diagram) {
  const {x} = pen.boxOf(byId("consumers-title"));
  for (const consumers of diagram.querySelectorAll(".consumers:not([hidden])")) {
    const {y} = pen.boxOf(consumers);
    const above = y - FOLLOW_UP_GAP * pen.rem;
    const lane = x - pen.rem / 2;
    for (const to of JSON.parse(consumers.dataset.targets).filter(pen.nodeAt).map(pen.boxAt)) {
      const turn = to.right + (LANES + 1) * LANE * pen.rem;
      pen.arrow("flow follow-up", [x, y + INSET * pen.rem], [lane, y + INSET * pen.rem],
        [lane, above], [turn, above], [turn, pen.within(to, above)],
        [to.right, pen.within(to, above)]);
    }
  }
}

// A copy enters a retry queue from below, and returns from its top to the consumer's queue.
function drawRetries(pen, exit, retries, queue) {
  const lane = exit[0] - pen.rem / 2;
  for (const [index, retry] of retries.entries()) {
    const below = retry.bottom + RETRY_GAP * pen.rem;
    // It branches off its neighbour's arrow, because two dashed lines on one way would look solid.
    const neighbour = retries[index + 1];
    const start = neighbour?.y === retry.y ? [[neighbour.centre, below]]
      : [exit, [lane, exit[1]], [lane, below]];
    pen.arrow("fails to-retry", ...start, [retry.centre, below], [retry.centre, retry.bottom]);
    // From a second line of retry queues, the way back leads around the first line.
    const above = retry.y - LANE * pen.rem;
    const left = queue.x - INSET * pen.rem;
    const entrance = queue.bottom - INSET * pen.rem;
    const way = retry.y === retries[0].y ? [[retry.centre, queue.bottom]]
      : [[retry.centre, above], [left, above], [left, entrance], [queue.x, entrance]];
    pen.arrow("flow from-retry", [retry.centre, retry.y], ...way);
  }
}

// It runs along the left side of the exchanges, where publishers enter too.
function drawExchangeBinding(pen, {source, target}, kind) {
  const [from, to] = [source, target].map(pen.boxAt);
  const label = pen.nodeAt(target).querySelector(`[data-source="${CSS.escape(source)}"]`);
  pen.sideways(kind, [from.x, pen.within(from, to.middle)], from.x - 0.9 * pen.rem,
    [to.x, pen.boxOf(label).middle]);
}

function drawDeadLettering(pen, {source, target}, kind) {
  const from = pen.boxOf(pen.nodeAt(source).querySelector(".waiting-line"));
  const to = pen.boxAt(target);
  const margin = INSET * pen.rem / 2;
  pen.sideways(kind, [from.x, from.bottom - margin], from.x - 0.8 * pen.rem,
    [to.right, to.y + margin]);
}

// Collects SVG paths. A point is [x, y] in the diagram.
class Pen {
  constructor(diagram, places) {
    this.paths = [];
    this.rem = places.rem;
    this.nodeAt = (place) => diagram.querySelector(`[data-node="${CSS.escape(place)}"]`);
    this.boxAt = (place) => this.boxOf(this.nodeAt(place));
    this.boxOf = (element) => {
      const {x, y, width, height} = places.boxOf(element);
      return {x, y, height, right: x + width, bottom: y + height, centre: x + width / 2,
        middle: y + height / 2};
    };
  }

  // Return the height on the side of a box that is nearest to y.
  within(box, y) {
    return Math.min(Math.max(y, box.y + INSET * this.rem), box.bottom - INSET * this.rem);
  }

  // Leave and arrive horizontally, and change height at x = lane.
  sideways(kind, start, lane, end) {
    this.arrow(kind, start, [lane, start[1]], [lane, end[1]], end);
  }

  arrow(kind, ...points) {
    const [[fromX, fromY], [x, y]] = points.slice(-2);
    const [dx, dy] = [x - fromX, y - fromY].map(
      (distance) => Math.sign(Math.round(distance)) * HEAD * this.rem);
    const [baseX, baseY] = [x - 1.6 * dx, y - 1.6 * dy];
    // The line begins at the head, so that the dashes of arrows that share their end coincide.
    this._add(`line ${kind}`, `M${[[x - dx, y - dy], ...points.slice(0, -1).reverse()].join(" L")}`);
    this._add(`head ${kind}`,
      `M${x},${y} L${baseX - dy},${baseY - dx} L${baseX + dy},${baseY + dx}z`);
  }

  _add(kind, outline) {
    const path = document.createElementNS("http://www.w3.org/2000/svg", "path");
    path.setAttribute("class", kind);
    path.setAttribute("d", outline);
    this.paths.push(path);
  }
}
