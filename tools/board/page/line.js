"use strict";
// The line above the diagram: the most important of what there is to say now.

/* exported Line */

const ANSWER_MS = 12_000; // unless there is something new before
const KINDS = ["alone", "error", "answer", "notice"]; // the first one wins

class Line {
  constructor(element) {
    this._element = element;
    this._said = {};
    this._timer = 0;
  }

  // A button was pressed: until its answer.
  begin(name) {
    this._answer(`${name}…`, "");
  }

  // The board's answer to a button, for a while.
  answer(text, isError = false) {
    this._answer(isError ? "" : text, isError ? text : "");
    this._timer = setTimeout(() => this._answer("", ""), ANSWER_MS);
  }

  // An answer that stays until the next button is pressed.
  keep(text) {
    this._answer(text, "");
  }

  _answer(answer, error) {
    clearTimeout(this._timer);
    this._said.error = error;
    this.say("answer", answer);
  }

  // Until it is said otherwise.
  say(kind, text) {
    if (kind === "notice" && text && text !== this._said.notice) {
      this._said.answer = "";
    }
    this._said[kind] = text;
    const shown = KINDS.find((each) => this._said[each]) ?? "title";
    this._element.className = shown;
    setText(this._element, this._said[shown] ?? "RabbitMQ en vivo");
  }
}
