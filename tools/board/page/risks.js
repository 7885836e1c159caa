// The list «Dónde se pueden perder eventos». Its rules and sentences are in tools/trace/risks.py.

import {byId, make, setText} from "./dom.js";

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
    setText(byId("risk-count"), risks.length ? `(${risks.length})` : "");
    byId("risk-list").replaceChildren(...risks.length ? risks.map((risk) => this._item(risk))
      : [make("li", "none", "El tablero no ha visto ninguna de las causas que conoce. Eso no"
        + " demuestra que no haya otras.")]);
  }

  _item({text, lesson, lessonName}) {
    const words = make("span");
    words.append(...text.split("`").map((part, index) => (index % 2 ? make("code", "", part) : part)));
    const link = make(this._openLesson ? "button" : "span", "see", `Verlo en ${lessonName}`);
    link.onclick = () => this._openLesson?.(lesson);
    const item = make("li");
    item.append(words, link);
    return item;
  }
}
