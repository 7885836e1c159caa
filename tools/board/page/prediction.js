// What will happen? The class says it first; then the log tells.

import {showModal} from "./dialog.js";
import {make, sentence} from "./dom.js";
import {sign} from "./dot.js";
import {keyCap} from "./keys.js";
import {consumerOf, isKitConsumerQueue} from "./kit.js";
import {QUESTIONS} from "./questions.js";

export class Prediction {
  constructor(element, log) {
    this._element = element;
    this._log = log;
    this._open = null; // the question that the messages have not answered yet
    this._timer = 0;
  }

  // Ask, if there is a question for this order. Returns whether to go on with it.
  async ask(order) {
    this.close();
    const found = this._find(order);
    if (!found) {
      return true;
    }
    const words = {...found.words};
    words.queue = this._log.latest.scene.labels.get(words.queue) ?? words.queue;
    const fill = (text) => text.replace(/{(\w+)}/g, (_, word) => words[word]);
    const answers = found.question.answers.map(({text, shows}) => ({text: fill(text), shows}));
    const choice = await showModal("¿Qué pasará?",
      sentence(fill(found.question.text), words.name), answers.map(({text}) => text));
    if (choice < 0) {
      return false;
    }
    const {copies: here} = this._log.latest;
    const copies = found.copies && new Set([...found.copies].filter((copy) => here.has(copy)));
    if (copies?.size === 0) {
      this._giveUp(this._log.lifeOf([...found.copies][0], this._log.last).at(-1));
      return true;
    }
    this._open = {...found, copies, answers, said: answers[choice], after: this._log.last};
    this._show("waiting", `Tu predicción: «${answers[choice].text}» Mira ahora qué hace el broker.`);
    return true;
  }

  _find(order) {
    const question = QUESTIONS.find(({before}) => Object.entries(before)
      .every(([name, value]) => order[name] === value));
    const subject = question && SUBJECTS[question.about](order, this._log.latest);
    return subject && {question, ...subject};
  }

  // isRemark: the message stays where it is.
  handleStep(step, isRemark = false) {
    const open = this._open;
    if (!open || step.n <= open.after || !this._isAbout(step, isRemark)) {
      return;
    }
    if (open.question.afterStop && !this._showsEffectOfRestart(step)) {
      if (step.state === "done") {
        this._giveUp(step);
      }
      return;
    }
    if (!isRemark) {
      open.last = step;
    }
    if (open.question.later_s) {
      this._timer ||= setTimeout(() => this._judge(open.last), open.question.later_s * 1000);
    } else {
      this._judge(step);
    }
  }

  // A remark, such as a late confirm, says nothing about the restart. Nor does an earlier delivery.
  _showsEffectOfRestart({n, copy, state, place, reason}) {
    if (reason === "survived" || ["lost", "gone"].includes(state)) {
      return true;
    }
    const hasMoved = this._log.lifeOf(copy, n - 1).at(-1)?.place !== place;
    const entries = this._log.between(this._open.after, n);
    return hasMoved && entries.some(({scene}) => scene?.broker === "down");
  }

  _giveUp(step) {
    this._show("gone", "El mensaje terminó antes de la respuesta, y no queda ninguno que seguir."
      + " Repite la prueba con otro.", step);
    this._open = null;
  }

  // A copy that a consumer makes of what failed takes the place of the first one.
  _isAbout({copy, origin, place}, isRemark) {
    const open = this._open;
    if (!open.copies && !isRemark && open.next(place)) {
      open.copies = new Set([copy]);
    }
    if (open.copies?.delete(origin)) {
      open.copies.add(copy);
    }
    return Boolean(open.copies?.has(copy));
  }

  _judge(step) {
    const {answers, said, copies} = this._open;
    if (step.reason === "unknown") {
      this._show("unknown", "No se sabe: el tablero no ha podido seguir el mensaje.", step);
      this._open = null;
      return;
    }
    const shown = answers.find(({shows}) => shows.some((sign) => Object.entries(sign)
      .every(([name, value]) => step[name] === value)));
    if (FINAL.has(step.state)) {
      copies.delete(step.copy);
    }
    if (shown || !copies.size) {
      const isRight = shown === said;
      this._show(isRight ? "done" : "failed",
        `${isRight ? "Así es" : "No: ha pasado otra cosa"}. ${shown?.text ?? ""}`, step);
      this._open = null;
    }
  }

  _show(look, text, step = null) {
    const words = make("p");
    words.append(make("strong", "", text));
    if (step) {
      words.append(make("br"), "Por qué: ", sentence(step.why, step.name));
    }
    const close = make("button", "close", "Cerrar");
    close.type = "button";
    close.append(keyCap("esc"));
    close.addEventListener("click", () => this.close());
    this._element.replaceChildren(sign(look), words, close);
    this._element.hidden = false;
  }

  close() {
    clearTimeout(this._timer);
    this._timer = 0;
    this._open = null;
    this._element.hidden = true;
  }
}

const FINAL = new Set(["done", "dead", "lost", "gone"]); // no step of that copy follows

// The messages that a question is about: these copies, or the next one that comes to a place of which
// next(place) is true. `words` fills the sentences. null: there is none, so there is nothing to ask.
const SUBJECTS = {
  // What the program of the order has without ack.
  held({program: id}, picture) {
    const {name, queue} = picture.program(`program:${id}`) ?? {};
    const steps = [...picture.copies.values()].filter(({place}) => place === `program:${id}`);
    const [{name: user, short}] = [...steps, {}];
    return steps.length ? {
      copies: new Set(steps.map(({copy}) => copy)),
      words: {who: name, queue, name: user,
        held: steps.length > 1 ? `${steps.length} mensajes` : `${user || "el evento"} ${short}`},
    } : null;
  },

  // A message that waits in the broker.
  standing(_, {copies}) {
    const steps = [...copies.values()].filter(({place}) => place.startsWith("queue:"));
    const step = steps.find(({state}) => state === "queued") ?? steps[0];
    return step ? {
      copies: new Set([step.copy]),
      words: {queue: step.place.replace("queue:", ""), name: step.name,
        message: `${step.name || "evento"} ${step.short}`},
    } : null;
  },

  // The next one that comes into the queue of the order's consumer. Only the kit's consumers
  // simulate failures.
  next({consumer}, {scene}) {
    const queues = scene.queues.filter(isKitConsumerQueue).map(({name}) => name);
    const program = scene.programs.find(({role, queue, gone}) => role === "consumer" && !gone
      && queues.includes(queue) && (consumer === "all" || consumerOf(queue) === consumer));
    return program ? {
      next: (place) => place === `queue:${program.queue}`,
      words: {who: program.name, queue: program.queue},
    } : null;
  },

  "at the exchange": () => ({next: (place) => place.startsWith("exchange:"), words: {}}),
};
