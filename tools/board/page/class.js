// The class: a tile for each student, whose vhost the diagram can show. Without a class there is no
// button for it, and the broker is asked nothing. A saved page has none of this.

import {fetchJson} from "./connection.js";
import {byId, make, setText} from "./dom.js";
import {sign} from "./dot.js";
import {plural} from "./format.js";

const POLL_MS = 2000;
const MAX_SHOWN = 9999; // of a count that has room
const COUNTS = [ // of a tile: its sign, and the words for one and for many
  ["ready", "queued", "listo", "listos"],
  ["unacked", "held", "sin ack", "sin ack"],
  ["dead", "dead", "mensaje fallido", "mensajes fallidos"],
];

export class ClassView {
  // run(order, name) does what a button says.
  constructor(run) {
    this._run = run;
    this._tiles = new Map(); // user -> tile
    this._button = byId("class-button");
    this._button.addEventListener("click", () => this._open(byId("class").hidden));
    byId("watch-teacher").addEventListener("click", () => this._watch("", "Ver al profesor"));
    document.addEventListener("keydown", ({key}) => key === "Escape" && this._open(false));
    for (const [, look, , words] of [...COUNTS, ["", "cut", "", "cortar"]]) {
      const item = make("span", "", words);
      item.prepend(sign(look));
      byId("class-legend").append(item);
    }
    this._keepPolling();
  }

  async _keepPolling() {
    if (!document.hidden) {
      await this._poll();
    }
    setTimeout(() => this._keepPolling(), POLL_MS);
  }

  async _poll() {
    this._show(await fetchJson(byId("class").hidden ? "class" : "class?look"));
  }

  _open(isOpen) {
    byId("class").hidden = !isOpen;
    for (const covered of ["controls", "diagram", "story", "time"]) {
      byId(covered).inert = isOpen; // its keys rest, too
    }
    this._button.setAttribute("aria-pressed", String(isOpen));
    if (isOpen) {
      this._poll();
    }
  }

  _show(told) {
    this._button.hidden = !told;
    if (!told) {
      this._open(false);
      return;
    }
    const {watched, problem, students} = told;
    setText(byId("watched"), watched);
    this._button.classList.toggle("watching", watched !== "");
    setText(byId("class-problem"), problem ?? "");
    if (students) {
      this._showTiles(students);
    }
  }

  _showTiles(students) {
    const connected = students.filter(({programs}) => programs.length).length;
    const stuck = students.filter(({problems}) => problems).length;
    setText(byId("class-summary"),
      `Conectados: ${connected} de ${students.length}. Con algo que mirar: ${stuck}.`);
    const users = students.map(({user}) => user);
    if ([...this._tiles.keys()].join() !== users.join()) {
      this._tiles = new Map(students.map((student) => [student.user, this._tile(student)]));
      byId("students").replaceChildren(...[...this._tiles.values()].map(({element}) => element));
    }
    students.forEach((student) => this._tiles.get(student.user).show(student));
  }

  _tile({name, user}) {
    return new Tile(name, (verb) => this._watch(user, verb),
      (verb) => this._run({do: "cut student", user}, verb));
  }

  async _watch(user, name) {
    this._open(false);
    await this._run({do: "watch", user}, name);
    this._poll();
  }
}

// A click on it shows the student's vhost.
class Tile {
  constructor(name, watch, cut) {
    this.element = make("li", "tile");
    const title = make("h3");
    const see = this._button(`Ver a ${name}`, watch, make("bdi", "", name));
    title.append(see, this._button(`Cortar a ${name}`, cut, sign("cut")));
    this._programs = make("p", "programs-of");
    this._counts = make("p", "counts");
    this._problems = make("p", "problems");
    this.element.append(title, this._programs, this._counts, this._problems);
    this._drawn = "";
  }

  _button(name, press, content) {
    const button = make("button");
    button.type = "button";
    button.title = name;
    button.setAttribute("aria-label", name);
    button.addEventListener("click", () => press(name));
    button.append(content);
    return button;
  }

  show(student) {
    const drawn = JSON.stringify(student);
    if (drawn === this._drawn) {
      return;
    }
    this._drawn = drawn;
    this.element.classList.toggle("absent", !student.programs.length);
    this.element.classList.toggle("stuck", student.problems !== "");
    this._programs.textContent = student.programs.join(", ") || "sin conexión";
    this._counts.replaceChildren(...COUNTS.filter(([field]) => student[field]).map(
      ([field, look, one, many]) => {
        const shown = student[field] > MAX_SHOWN ? `${MAX_SHOWN}+` : String(student[field]);
        const count = make("span", "", shown);
        count.setAttribute("role", "img");
        count.setAttribute("aria-label", plural(student[field], one, many));
        count.prepend(sign(look));
        return count;
      }));
    this._problems.textContent = student.problems;
    if (student.problems) {
      this._problems.prepend(sign("failed"));
    }
  }
}
