// The lines of the real scripts that a step is about. The one that the message has reached is marked.

import {make, setText} from "./dom.js";
import {DEAD_LETTERS} from "./kit.js";

const CAPTIONS = { // by the moments of tools/lessons/excerpts.py
  publish: "publica el evento",
  bind: "enlaza la cola con el exchange",
  deliver: "recibe los eventos",
  work: "hace el trabajo",
  ack: "da el ack",
  retry: "pide un reintento",
  dead: "lo aparta como fallido",
  reject: "lo devuelve a su cola",
  replay: "lo reenvía a su cola",
};
const LAST_CAPTIONS = { // of the same lines, when they leave a dead letter
  retry: "sin más reintentos, lo aparta",
  reject: "lo rechaza, y el broker lo aparta",
};

export class Code {
  constructor(element) {
    this._element = element;
    this._drawn = "";
    this._step = null;
    this._level = 3;
  }

  // playing: the step of the lesson, if there is one.
  show(playing) {
    const excerpts = playing?.code ?? [];
    const lines = JSON.stringify(excerpts);
    const isNewStep = playing?.tasks > 0 && playing.step !== this._step; // text keeps the last mark
    this._element.hidden = !excerpts.length;
    if (lines !== this._drawn || isNewStep) {
      this._element.replaceChildren(...excerpts.flatMap((excerpt, index) => [
        ...excerpt.file === excerpts[index - 1]?.file ? [] : [make("h2", "", excerpt.file)],
        linesOf(excerpt)]));
    }
    this._drawn = lines;
    this._step = playing?.step;
    this._level = playing?.order?.level ?? this._level;
    if (playing?.hides_diagram) { // the mark is part of the answer
      const first = excerpts.flatMap((each) => each.lines).find(({moment}) => moment);
      this._mark(playing.done && first ? this._find(first.moment, "") : []);
    }
  }

  // queue: the one that the step is about, or "".
  follow(step, queue) {
    const lines = momentsOf(step).map((moment) => this._find(moment, queue))
      .find((found) => found.length);
    if (step.state === "dead") { // no earlier mark may go on promising a retry
      this._mark(lines ?? [], {...CAPTIONS, ...LAST_CAPTIONS});
    } else if (lines) {
      this._mark(lines);
    }
  }

  hideMark(isHidden) {
    this._element.classList.toggle("hides-mark", isHidden);
  }

  // A consumer's lines are only about its own queue. Of several ways to publish, it is the one of the
  // task's level.
  _find(moment, queue) {
    const lines = [...this._element.querySelectorAll(`[data-moment="${moment}"]`)].filter(
      ({parentElement: {dataset}}) => !dataset.queue
        || ["", DEAD_LETTERS, dataset.queue].includes(queue));
    const ofLevel = lines.filter(({parentElement}) => parentElement.textContent
      .includes(`delivery_mode=${this._level === 1 ? 1 : 2}`));
    return ofLevel.length ? ofLevel : lines;
  }

  _mark(lines, captions = CAPTIONS) {
    for (const line of this._element.querySelectorAll("[data-moment]")) {
      line.classList.toggle("marked", lines.includes(line));
      line.classList.toggle("captioned", line === lines[0]);
    }
    if (lines.length) {
      setText(lines[0].querySelector(".caption"), `← ${captions[lines[0].dataset.moment]}`);
    }
  }
}

function linesOf({queue, lines}) {
  if (!lines.length) {
    return make("p", "", "Las líneas de este paso ya no están en ese archivo.");
  }
  const block = make("pre");
  block.dataset.queue = queue;
  for (const {text, moment} of lines) {
    const line = make("div");
    line.dataset.moment = moment;
    line.append(make("code", "", text), make("span", "caption"));
    block.append(line);
  }
  return block;
}

// The lines that may have caused a step, the likeliest first.
function momentsOf({state, again, attempt, replays}) {
  if (state === "queued") {
    if (again) {
      return ["reject", "deliver"];
    }
    return attempt > 1 ? [] : [replays ? "replay" : "bind"];
  }
  return {
    published: replays ? ["replay"] : attempt > 1 ? [] : ["publish"],
    held: ["work", "deliver"],
    done: ["ack"],
    waiting: ["retry"],
    dead: attempt > 1 ? ["retry", "dead"] : ["dead", "reject"],
  }[state] ?? [];
}
