// The flowchart of a lesson's step that explains or asks, and in which nothing runs
// (tools/lessons/flowchart.py). It takes the place of the diagram.

import {make} from "./dom.js";
import {sign} from "./dot.js";

const OUTCOME_SIGNS = {good: "done", bad: "dead"};

export class Flowchart {
  constructor(element) {
    this._element = element;
    this._drawn = "";
  }

  show(rows = []) {
    const drawn = JSON.stringify(rows);
    if (drawn !== this._drawn) {
      this._drawn = drawn;
      this._element.hidden = !rows.length;
      this._element.replaceChildren(...rows.map(flowchartRow));
    }
  }
}

function flowchartRow({title, boxes}) {
  const list = make("ol");
  for (const {text, outcome} of boxes) {
    const box = make("li", outcome);
    if (OUTCOME_SIGNS[outcome]) {
      box.append(sign(OUTCOME_SIGNS[outcome]));
    }
    box.append(make("span", "", text));
    list.append(box);
  }
  const row = make("section");
  row.append(make("h2", "", title), list);
  return row;
}
