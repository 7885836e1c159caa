// The buttons that act on real processes.

import {
  BROKER_ACTIONS, CONSUMER_ACTIONS, CONSUMER_KEYS, DEAD_LETTER_ACTIONS, MODES,
} from "./actions.js";
import {send} from "./connection.js";
import {byId, make, setText} from "./dom.js";
import {EMPTY_SCENE} from "./entries.js";
import {keyCap} from "./keys.js";
import {consumerOf, isExampleBlocked, isKitDeadLetterQueue, KIT_CONSUMERS, queueOf} from "./kit.js";

// After each event, the page suggests the next of these names.
const SUGGESTED_NAMES = ["Juan", "Ana", "Luis", "Eva", "Raúl", "Inés", "Omar", "Sara", "Hugo", "Lía",
  "Iván", "Rosa"];
const MAX_NAMES = 10; // as in validation.py
const DOUBLE_CLICK_MS = 500; // both clicks must send the same name
const LAST_IN_ROW = [2, 4]; // the positions of «Matar» and «Cortar» in CONSUMER_ACTIONS
const DESTRUCTIVE = new Set(["kill", "cut", "discard"]);

class ActionButton {
  constructor(parent, object, key, press) {
    this.element = make("button", "act");
    this.element.type = "button";
    this.element.dataset.key = key;
    this.element.addEventListener("click", () => press(this));
    this._object = object;
    this._verb = make("span", "verb");
    this.element.append(this._verb, ...key ? [keyCap(key)] : []);
    parent.append(this.element);
  }

  // A button that does not apply can still be pressed: then it says why not.
  update({verb, order, whyNot = "", object = this._object}) {
    this.order = order;
    this.whyNot = whyNot;
    this.name = `${verb} ${object}`;
    setText(this._verb, verb);
    this.element.setAttribute("aria-label", this.name);
    this.element.setAttribute("aria-disabled", String(whyNot !== ""));
    this.element.title = whyNot;
    this.element.classList.toggle("destructive", DESTRUCTIVE.has(order.act ?? order.do));
  }
}

export class Buttons {
  // run(order, name) does what a button says; explain(sentence) tells why it cannot.
  constructor(run, explain) {
    this._press = (button) => (button.whyNot ? explain(button.whyNot)
      : run(button.order, button.name));
    this._run = run;
    this._suggested = 0; // the index of the name that the field offers
    this._rows = new Map(); // queue -> its buttons
    this._chosen = new Map(); // queue -> the id of the program that they are about
    this._scene = EMPTY_SCENE;
    this._add(byId("broker-acts"), BROKER_ACTIONS, "broker");
    this._add(byId("dead-acts"), DEAD_LETTER_ACTIONS, "mensajes fallidos");
    for (const [mode, words] of Object.entries(MODES)) {
      byId("fail").mode.append(new Option(words, mode));
    }
    byId("fail").consumer.append(...KIT_CONSUMERS.map((name) => new Option(name, name)));
    byId("publish").nombre.value = SUGGESTED_NAMES[0];
    onSubmit(byId("publish"), (name) => this._publish(name));
    onSubmit(byId("fail"), (name) => this._fail(name));
    byId("free-names").onclick = () => run({do: "free"}, "Liberar los nombres");
    byId("show-body").append(keyCap(byId("show-body").dataset.key));
    byId("show-body").onclick = () => showBody(explain);
  }

  // Do what a lesson asks for, as its own button would. Resolves when the board has answered.
  perform(order, name) {
    this.fillIn(order);
    if (order.do === "publish") {
      return this._publish(name);
    }
    if (order.do === "fail") {
      return this._fail(name);
    }
    const button = this._find(order);
    return button ? this._press(button) : this._run(order, name);
  }

  // Why this order cannot be given now; "" if it can.
  whyNot(order) {
    return this._find(order)?.whyNot ?? "";
  }

  _find(order) {
    const near = order.consumer ? this._rows.get(queueOf(order.consumer)) ?? []
      : [...BROKER_ACTIONS, ...DEAD_LETTER_ACTIONS].map(({button}) => button);
    const toggled = {slow: "fast", fast: "slow"}[order.do]; // one button has both orders
    const gives = (verb) => near.find(({order: own}) => own?.do === verb && own.act === order.act);
    const other = toggled && gives(toggled);
    return gives(order.do) ?? (other && {...other, order: {...other.order, do: order.do}});
  }

  async _publish(name) {
    const {nombre, level, count, format} = byId("publish");
    const order = {do: "publish", level: Number(level.value), count: Number(count.value),
      nombre: nombre.value, format: format.value};
    const first = this._suggested;
    const isSuggested = order.nombre === suggestedName(first);
    const isFromLesson = order.nombre === this._filledName;
    if (isSuggested && !isFromLesson && order.count > 1 && order.count <= MAX_NAMES) {
      order.nombres = Array.from({length: order.count}, (_, index) => suggestedName(first + index));
    }
    const doubleClick = new Promise((resolve) => setTimeout(resolve, DOUBLE_CLICK_MS));
    await this._run(order, name);
    await doubleClick;
    if (isSuggested && nombre.value === order.nombre && document.activeElement !== nombre) {
      this._suggested = first + (order.nombres?.length ?? 1);
      nombre.value = suggestedName(this._suggested);
    }
  }

  _fail(name) {
    const {mode: chosen, count, consumer} = byId("fail");
    const [mode, times] = chosen.value.split(" ");
    return this._run({do: "fail", mode, times: times && Number(times), count: Number(count.value),
      consumer: consumer.value}, name);
  }

  fillIn(order) {
    const {nombre} = byId("publish");
    if (nombre.value === this._filledName) { // a name that a person has typed stays
      nombre.value = suggestedName(this._suggested);
    }
    this._filledName = order.nombre;
    const values = {...order, mode: [order.mode, order.times].join(" ").trim()};
    for (const field of document.forms[order.do]?.querySelectorAll("[name]") ?? []) {
      const value = String(values[field.name] ?? field.value);
      if (field.options && ![...field.options].some((option) => option.value === value)) {
        field.append(new Option(value, value));
      }
      field.value = value;
    }
  }

  _add(parent, acts, object) {
    for (const act of acts) {
      act.button = new ActionButton(parent, object, act.key, this._press);
    }
  }

  // Without a scene: in rows that are drawn anew.
  show(scene = this._scene) {
    if (isExampleBlocked(scene.queues) !== isExampleBlocked(this._scene.queues)) {
      // Level 3 declares the kit's queues, and cannot while another program has their names.
      byId("publish").level.value = isExampleBlocked(scene.queues) ? "2" : "3";
    }
    this._scene = scene;
    this._showFormatHint(scene);
    byId("free-names").hidden = !scene.isNameTaken;
    for (const act of [...BROKER_ACTIONS, ...DEAD_LETTER_ACTIONS]) {
      act.button.update(act.now(scene));
    }
    const rows = scene.queues.filter((queue) => !isKitDeadLetterQueue(queue));
    const keys = new Map(rows.map(({name}, index) => [name, CONSUMER_KEYS[index] ?? ""]));
    this._removeMovedRows(keys);
    rows.forEach((queue) => this._showRow(queue, keys.get(queue.name)));
  }

  _showFormatHint({formatHint, otherFormat}) {
    const [button, sentence] = byId("format-hint").children;
    byId("format-hint").hidden = !formatHint;
    button.hidden = !otherFormat;
    setText(sentence, formatHint);
    setText(button.firstChild, `Probar el formato del ${otherFormat === "flat" ? "curso" : "kit"}`);
    button.onclick = () => this.perform({do: "publish", format: otherFormat, count: 1}, "Publicar");
  }

  // The keys belong to a position in the diagram, so a row that has moved needs new buttons.
  _removeMovedRows(keys) {
    for (const [queue, row] of this._rows) {
      if (row.map(({element}) => element.dataset.key).join("") !== keys.get(queue)) {
        row[0].element.parentElement.remove();
        this._rows.delete(queue);
      }
    }
  }

  _showRow(queue, keys) {
    const parent = document.querySelector(`.consumers[data-queue="${CSS.escape(queue.name)}"]`);
    if (!parent) { // it is not there at the moment that is shown
      return;
    }
    const consumer = consumerOf(queue.name);
    let row = this._rows.get(queue.name);
    if (!row || !parent.contains(row[0].element)) {
      const acts = make("div", "acts extra consumer-acts");
      parent.append(acts);
      row = CONSUMER_ACTIONS.map((_, index) => new ActionButton(
        acts, consumer, keys[index] ?? "", this._press));
      acts.append(...LAST_IN_ROW.map((index) => row[index].element));
      this._rows.set(queue.name, row);
    }
    const program = this._programOf(queue.name);
    row.forEach((button, index) => {
      button.update({object: program?.name, ...CONSUMER_ACTIONS[index](consumer, program, queue)});
      // Beside a missing queue or another program's, only the buttons that apply are offered.
      button.element.hidden = (queue.missing || !queue.kit) && button.whyNot !== "";
    });
    this._markChosen(parent, queue.name, program);
  }

  _programOf(queue) {
    const programs = this._scene.programs.filter((program) => program.queue === queue
      && (program.ours || !program.gone)); // what the board started runs also without a connection
    return programs.find(({id}) => id === this._chosen.get(queue))
      ?? programs.find(({ours}) => ours) ?? programs[0];
  }

  // With several consumers of a queue, a click says which one the buttons are about.
  _markChosen(parent, queue, chosen) {
    const boxes = parent.querySelectorAll(".program");
    for (const box of boxes) {
      const name = box.querySelector("h3 button");
      name?.setAttribute("aria-pressed", String(box.dataset.program === chosen?.id));
      if (name) {
        name.onclick = () => {
          this._chosen.set(queue, box.dataset.program);
          this.show();
        };
      }
    }
  }
}

async function showBody(explain) {
  const {nombre, format} = byId("publish");
  const answer = await send({do: "body", nombre: nombre.value, format: format.value});
  if (answer?.ok) {
    setText(byId("event-body").querySelector("pre"),
      JSON.stringify(JSON.parse(answer.sentence), null, 2));
    byId("event-body").showModal();
  } else if (answer) {
    explain(answer.sentence);
  }
}

function suggestedName(index) {
  return SUGGESTED_NAMES[index % SUGGESTED_NAMES.length];
}

function onSubmit(form, submit) {
  const button = form.querySelector("button");
  const name = button.textContent;
  button.append(keyCap(button.dataset.key));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    submit(name);
  });
}
