// The panel of a lesson. The board knows the step and says when a task is done; the panel says so
// only once the picture has shown it.

import {commandBox, SETTING} from "./command.js";
import {fetchJson} from "./connection.js";
import {DOUBLED_MS} from "./dialog.js";
import {byId, make, setText} from "./dom.js";
import {Guess} from "./guess.js";
import {welcome} from "./welcome.js";

const PLAYING_MS = 250; // between two looks at it
const RESTING_MS = 1000;
const DRAGGED_MS = 400; // the slider has come to rest
const ARRIVAL_MS = 450; // for a dot to travel, as in dots.css
const MAX_PARTS = 30; // of the progress bar; in a longer lesson, each stands for several steps

export class LessonPanel {
  // run(order, name) does what a button says. hasShown(n): whether the picture has reached entry n of
  // the log. onStatus(status, playing) is called with each answer of the board, and onEnterOrLeave()
  // when the page changes between a lesson and the free board.
  constructor(run, buttons, {hasShown, onStatus, onEnterOrLeave}) {
    this._run = (order, name) => this._await(run(order, name));
    this._buttons = buttons;
    this._hasShown = hasShown;
    this._onStatus = onStatus;
    this._onEnterOrLeave = onEnterOrLeave;
    this._isOpening = false; // a lesson has been chosen, and the board has not answered yet
    this._guess = new Guess(byId("lesson-choices"), byId("lesson-verdict"));
    this._playing = null; // the step as it is shown
    this._since = 0;
    this._ahead = null; // the progress that the picture has yet to show
    this._obstacle = {why: "", position: 0, isSure: true}; // to the task's button
    this._pending = 0; // requests without an answer
    this._doubledUntil = 0; // until then, a press of the blue button repeats the one before
    this._polls = this._lastPoll = 0;
    this._filledFor = ""; // the fields are filled in once: a person may change them
    this._slider = byId("rate").querySelector("input");
    byId("lessons-button").onclick = () => this._welcome({withList: true});
    byId("go").onclick = () => this._pressButton();
    byId("previous").onclick = () => this._enter(Math.max(0, this._playing.step - 1));
    byId("next").onclick = () => this._enter(this._playing.step + 1);
    byId("repeat").onclick = () => this._enter(this._playing.step);
    byId("leave").onclick = () => this._run({do: "leave"}, "Salir");
    byId("notes-button").onclick = () => {
      byId("notes").hidden = !byId("notes").hidden;
      byId("notes-button").setAttribute("aria-pressed", String(!byId("notes").hidden));
    };
    this._slider.oninput = () => this._dragged();
    this._keepPolling();
  }

  async _await(answer) {
    this._pending += 1;
    this._showButton();
    await answer;
    await this._poll();
    this._pending -= 1;
    this._showButton();
  }

  async _enter(step) {
    const {lesson, steps} = this._playing;
    if (step < steps) {
      this._guess.forget();
      const focused = document.activeElement; // it loses the focus while the panel is inert
      await this._run({do: "lesson", lesson, step}, "Preparando el paso");
      focused.focus();
    } else {
      await this._run({do: "leave", ended: true}, "Salir");
      await this._welcome({ended: lesson});
    }
  }

  _welcome(options) {
    return welcome(this._run, (lesson, step) => this.open(lesson, step), options);
  }

  // Start a lesson at this step, and show its title until the board has prepared it.
  async open(lesson, step) {
    this._isOpening = true;
    this._guess.forget();
    setText(byId("preparing").firstElementChild, "");
    this._showPreparing(true);
    const {lessons = []} = await fetchJson("lesson?list") ?? {};
    setText(byId("preparing").firstElementChild,
      lessons.find(({name}) => name === lesson)?.title ?? "");
    await this._run({do: "lesson", lesson, step}, "Preparando la lección");
    this._isOpening = false;
    this._showPreparing(false);
  }

  _showPreparing(isPreparing) {
    byId("preparing").hidden = !isPreparing;
    document.body.classList.toggle("preparing", isPreparing);
  }

  _dragged() {
    this._showRate();
    clearTimeout(this._timer);
    this._timer = setTimeout(
      () => this._run({do: "rate", rate: this._slider.valueAsNumber}, "Ritmo"), DRAGGED_MS);
  }

  _showRate() {
    setText(byId("rate").querySelector("output"),
      `${this._slider.valueAsNumber.toLocaleString("es")} por segundo`);
  }

  async _keepPolling() {
    await this._poll();
    setTimeout(() => this._keepPolling(), this._playing ? PLAYING_MS : RESTING_MS);
  }

  async _poll() {
    const look = ++this._polls;
    const status = await fetchJson("lesson");
    if (!status || look < this._lastPoll) {
      return;
    }
    this._lastPoll = look;
    if (byId("lessons-button").hidden && !status.chosen) {
      this._welcome();
    }
    const isPlaying = Boolean(status.playing);
    byId("lessons-button").hidden = false;
    byId("lesson").hidden = byId("leave").hidden = !isPlaying;
    byId("lesson").inert = !isPlaying || status.changing;
    byId("asks").hidden = isPlaying;
    if (status.preparing) {
      setText(byId("preparing").firstElementChild, status.preparing);
    }
    this._showPreparing(this._isOpening || Boolean(status.preparing && !isPlaying));
    if (isPlaying !== document.body.classList.contains("in-lesson")) {
      document.body.classList.toggle("in-lesson", isPlaying);
      this._onEnterOrLeave();
    }
    if (!this._isAheadOfPicture(status)) {
      this._playing = status.playing;
      this._since = status.since;
    }
    this._noteObstacle(status.position);
    document.body.classList.toggle("hides-diagram", Boolean(this._playing?.hides_diagram));
    document.body.classList.toggle("shows-queue-types", Boolean(this._playing?.shows_queue_types));
    if (isPlaying) {
      this._show(this._playing, status.management);
      this._guess.show(this._playing, status.playing.has_begun); // the picture may be halfway
    }
    this._onStatus(status, this._playing);
  }

  // Whether a task is done, or has gone wrong, while its last dot is still on its way.
  _isAheadOfPicture({playing, since, position}) {
    const shown = this._playing;
    const hasNews = playing?.task > shown?.task
      || (playing?.has_ended_wrong && !shown?.has_ended_wrong);
    if (!shown || !hasNews || since !== this._since || playing.lesson !== shown.lesson
        || playing.step !== shown.step) {
      this._ahead = null;
      return false;
    }
    if (this._ahead?.task !== playing.task) {
      this._ahead = {task: playing.task, position, arrivesAt: Infinity};
    }
    if (this._hasShown(this._ahead.position)) {
      this._ahead.arrivesAt = Math.min(this._ahead.arrivesAt, performance.now() + ARRIVAL_MS);
    }
    if (performance.now() >= this._ahead.arrivesAt) {
      this._ahead = null;
    }
    return this._ahead !== null;
  }

  // The buttons know only what the page has read of the log. So what they say against the task's
  // order counts once the picture has reached the moment at which they first said it.
  _noteObstacle(position) {
    const order = this._playing?.next_order;
    const why = order ? this._buttons.whyNot(order) : "";
    if (why !== this._obstacle.why) {
      this._obstacle = {why, position, isSure: !why};
    }
    this._obstacle.isSure ||= this._hasShown(this._obstacle.position);
  }

  _show(playing, management) {
    const {lesson, step, steps, title, context, question, text, notes, done, task, tasks, presses,
      order, button, instruction = "", explanation = "", detour = ""} = playing;
    const say = (name, words) => setTextWithCode(byId(`lesson-${name}`), words);
    this._showProgress(step, steps);
    say("number", `Paso ${step + 1} de ${steps}`);
    say("name", playing.lesson_title);
    say("title", title);
    say("context", (done && question) || detour ? "" : context);
    say("question", question);
    say("text", done ? text : detour || this._ahead ? "" : explanation);
    say("detour", this._ahead ? "" : detour || this._whyNot());
    say("instruction", button || this._ahead ? "" : instruction);
    byId("lesson-done").hidden = !(done && tasks);
    byId("previous").disabled = step === 0;
    byId("notes-button").hidden = !notes;
    setText(byId("notes"), notes);
    byId("rate").hidden = !playing.has_rate || done;
    const {command = "", setting = ""} = button || this._ahead ? {} : playing;
    showToCopy(byId("lesson-command"), command.replaceAll("{gestión}", management));
    showToCopy(byId("lesson-setting"), setting, SETTING);
    byId("lesson-relay").hidden = !setting;
    this._showButton();
    const moment = [lesson, step, task, presses].join();
    if (moment !== this._filledFor) {
      this._filledFor = moment;
      this._buttons.fillIn(order ?? {});
      this._slider.value = playing.rate;
      this._showRate();
    }
  }

  _showProgress(step, steps) {
    const bar = byId("lesson-progress");
    const parts = Math.min(steps, MAX_PARTS);
    if (bar.children.length !== parts) {
      bar.replaceChildren(...Array.from({length: parts}, () => make("i")));
    }
    [...bar.children].forEach(
      (part, index) => part.classList.toggle("reached", index * steps < (step + 1) * parts));
  }

  _isWaiting() {
    const {under_way: underWay, detour, go_on: goOn} = this._playing;
    return this._pending > 0 || this._ahead !== null || !this._obstacle.isSure
      || (underWay && !detour && !goOn);
  }

  // Why the button of the task cannot be pressed, if it cannot.
  _whyNot() {
    return this._isWaiting() ? "" : this._obstacle.why;
  }

  // The one button that comes next.
  _showButton() {
    if (!this._playing) {
      return;
    }
    const {label, press = null} = this._nextAction();
    const go = byId("go");
    setText(go.firstChild, label);
    go.hidden = !label;
    go.setAttribute("aria-disabled", String(!press || performance.now() < this._doubledUntil));
    go.classList.toggle("primary", !byId("lesson-command").firstChild);
  }

  // Each press changes what the button means, so a doubled key or click must not press it again.
  _pressButton() {
    const isDoubled = performance.now() < this._doubledUntil;
    this._doubledUntil = performance.now() + DOUBLED_MS;
    if (!isDoubled) {
      this._nextAction().press?.();
    }
  }

  _nextAction() {
    const {step, steps, done, go_on: goOn, button, awaited, next_order: order} = this._playing;
    if (this._isWaiting() && !(this._playing.detour && order.do === "broker")) {
      return {label: done ? "Un momento…" : awaited || "Mira el tablero…"};
    }
    if (done) {
      return {label: step + 1 < steps ? "Continuar" : "Terminar la lección",
        press: () => this._enter(step + 1)};
    }
    if (this._whyNot()) {
      return {label: "Empezar el paso de nuevo", press: () => this._enter(step)};
    }
    if (goOn && (!button || this._playing.was_pressed)) {
      return {label: goOn, press: () => this._run({do: "go on", at: this._filledFor}, "Seguir")};
    }
    return {label: button, press: () => this._await(this._buttons.perform(order, button))};
  }
}

function showToCopy(parent, text, kind) {
  if ((parent.querySelector("code")?.textContent ?? "") !== text) {
    parent.replaceChildren(...text ? [commandBox(text, kind)] : []);
  }
}

// A command between backticks is not broken across lines, unless it is longer than a line.
function setTextWithCode(element, text) {
  const parts = text.split("`");
  if (element.textContent !== parts.join("")) {
    const nodes = parts.map((part, index) => (
      index % 2 && /[ -]/.test(part) ? make("span", "unbroken", part) : part));
    element.replaceChildren(...text ? nodes : []);
  }
}
