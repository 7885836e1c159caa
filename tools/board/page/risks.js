// The list «Dónde se pueden perder eventos». Its rules and sentences are in tools/trace/log/risks.py.

import {byId, make, setText} from "./dom.js";
import {plural} from "./format.js";

const NONE = "El tablero no ha visto ninguna de las causas que conoce. Eso no demuestra que no haya"
  + " otras.";

export class Risks {
  // openLesson(file) starts a lesson. A saved page has none, and only names it.
  constructor(element, openLesson) {
    this._element = element;
    this._openLesson = openLesson;
    this._drawn = "";
  }

  show({risks, programs}) {
    const hasForeign = programs.some(({foreign, role}) => foreign && role !== "other");
    // A saved page omits an empty list, because the judge's pages show losses of other kinds.
    this._element.hidden = !risks.length && !(hasForeign && this._openLesson);
    if (JSON.stringify(risks) === this._drawn) {
      return;
    }
    this._drawn = JSON.stringify(risks);
    const folded = risks.filter(({ended, lost}) => ended && !lost);
    const current = risks.filter((risk) => !folded.includes(risk));
    setText(byId("risk-count"), risks.length ? `(${risks.length})` : "");
    byId("current-risks").replaceChildren(
      ...risks.length ? current.map((risk) => this._item(risk)) : [make("li", "none", NONE)]);
    const details = byId("ended-risks");
    details.hidden = !folded.length;
    setText(details.querySelector("summary"),
      `${plural(folded.length, "aviso", "avisos")} de programas que ya terminaron`);
    details.querySelector("ul").replaceChildren(...folded.map((risk) => this._item(risk)));
  }

  _item({text, lesson, lessonName, lost}) {
    const words = make("span");
    words.append(...lost ? [make("strong", "", "Hubo una pérdida: ")] : [], ...withCode(text));
    const link = make(this._openLesson ? "button" : "span", "see", `Verlo en ${lessonName}`);
    link.onclick = () => this._openLesson?.(lesson);
    const item = make("li", lost ? "loss" : "");
    item.append(words, link);
    return item;
  }
}

// Return whether an entry of the list names this program. The id of a program that reads several
// queues ends with a slash and the queue.
export function hasRisks({risks}, id) {
  return risks.some(({programs}) => programs.some((each) => processOf(each) === processOf(id)));
}

// Code stands between backticks.
function withCode(text) {
  return text.split("`").map((part, index) => (index % 2 ? make("code", "", part) : part));
}

function processOf(id) {
  return id.split("/")[0];
}
