// Start the page and connect its parts. A saved page contains its log, and has no server.
// The exports are for the tests and for benchmarks/board_latency.py.

import {Buttons} from "./buttons.js";
import {ClassView} from "./class.js";
import {Code} from "./code.js";
import {listenToLog, send} from "./connection.js";
import {Diagram} from "./diagram.js";
import {showModal} from "./dialog.js";
import {byId, make, setText} from "./dom.js";
import {Dots} from "./dots.js";
import {Flowchart} from "./flowchart.js";
import {listenToKeys} from "./keys.js";
import {isKitConsumerQueue} from "./kit.js";
import {LessonPanel} from "./lesson.js";
import {Life} from "./life.js";
import {Line} from "./line.js";
import {Log} from "./log.js";
import {News} from "./news.js";
import {showOutbox} from "./outbox.js";
import {Places} from "./places.js";
import {Prediction} from "./prediction.js";
import {listenToChoice} from "./selection.js";
import {asksBefore} from "./switches.js";
import {Risks} from "./risks.js";
import {Time} from "./time.js";
import {Work} from "./work.js";

const MAX_ANIMATED_AGE_S = 3; // older entries skip the animation
// A page that is behind draws once no old entry has arrived for this long.
const CATCH_UP_DELAY_MS = 100;
const MAX_CATCH_UP_DELAY_MS = 1000; // to a browser whose clock is ahead, every entry looks old
const NO_QUESTIONS = "Las preguntas están desactivadas: «Preguntar antes» las activa.";

const BROKER_NEWS = {
  down: "El broker está parado: nadie puede publicar ni recibir hasta que vuelva.",
  frozen: "El broker está congelado: acepta conexiones, pero no contesta. Todos esperan.",
};

const saved = byId("log") && JSON.parse(byId("log").textContent);
if (saved) {
  document.body.classList.add("saved");
  document.querySelectorAll(".acts").forEach((element) => element.remove());
}
export const log = new Log(!saved || saved.offers_example);
const places = new Places(byId("diagram"));
const work = new Work(log);
const diagram = new Diagram(byId("diagram"), places, work, () => dots.placesMoved());
const time = new Time(log, showMoment, saved !== null);
export const dots = new Dots(byId("dots"), places, time, onStepShown);
const code = saved ? null : new Code(byId("code"));
const flowchart = saved ? null : new Flowchart(byId("flowchart"));
const line = new Line(byId("line"));
export const news = new News(byId("news"), (step) => diagram.reveal(step && work.queueOf(step)));
const prediction = new Prediction(byId("prediction"), log);
const life = new Life(byId("life"), log, {
  onClose: () => choose(null), onMoment: (n) => time.goTo(n, "jump")});
const buttons = saved ? null : new Buttons(run, (whyNot) => line.answer(whyNot, true));
const risks = new Risks(byId("risks"), saved ? null : (lesson) => panel.open(lesson, 0));
let panel = null;
let chosen = null; // a step of the message whose history is shown
let shownUntil = 0; // the number of the last entry that has been drawn, or given to the dots
const uncounted = new Set(); // the steps up to that entry whose dots have not arrived yet
let catchUp = null; // {timer, deadline} while a redraw is due

// The board shows another vhost now, or has evicted what this page had yet to read.
log.onReset = () => {
  uncounted.clear();
  choose(null);
  prediction.close();
  work.forgetPrograms();
  time.goLive();
  news.show(null);
};

export function receive(rawEntries) {
  const added = log.add(rawEntries);
  if (!added.length) {
    return;
  }
  const scenes = added.map(({scene}) => scene).filter(Boolean);
  const steps = added.map(({step}) => step).filter(Boolean);
  const isFollowing = time.isLive && !document.hidden && !saved;
  const isOld = added[0].at <= Date.now() / 1000 - MAX_ANIMATED_AGE_S
    || shownUntil < log.forgotten.until;
  scenes.forEach((scene) => news.noteConsumers(scene));
  if (isFollowing && !isOld && !catchUp) {
    animate(scenes, steps);
  } else {
    steps.forEach((step) => prediction.handleStep(step));
    if (isFollowing && isOld) {
      catchUpSoon();
    }
  }
  if (scenes.length && !catchUp) {
    buttons?.show(log.latest.scene);
    diagram.updateSoon(); // new buttons move the rows
  }
  time.showSoon();
}

function animate(scenes, steps) {
  shownUntil = log.last;
  scenes.forEach((scene) => work.noteScene(scene));
  if (scenes.length) {
    showScene(log.latest);
  }
  for (const step of steps) {
    uncounted.add(step);
    dots.go(step);
  }
}

// A redraw for each batch of old entries would put the page further behind.
function catchUpSoon() {
  clearTimeout(catchUp?.timer);
  const deadline = catchUp?.deadline ?? performance.now() + MAX_CATCH_UP_DELAY_MS;
  const timer = setTimeout(() => {
    catchUp = null;
    buttons?.show(log.latest.scene);
    showPresent();
  }, Math.min(CATCH_UP_DELAY_MS, deadline - performance.now()));
  catchUp = {timer, deadline};
}

function showPresent() {
  if (time.isLive && !document.hidden) {
    time.goLive();
  }
}

// The counts and the sentence of a step wait until its dot has arrived.
function onStepShown(step, isRemark) {
  prediction.handleStep(step, isRemark);
  if (uncounted.delete(step)) {
    work.add(step);
  }
  if (time.isLive) {
    diagram.updateSoon();
    if (!isRemark && diagram.isShown(work.queueOf(step))) {
      code?.follow(step, work.queueOf(step));
    }
    if (!diagram.isFolded(work.queueOf(step))) {
      news.add(step, isRemark);
    }
    followChosen(step);
  }
}

// The history of a failed message continues in its retry copy.
function followChosen(step) {
  if (chosen && step.origin === chosen.copy) {
    chosen = step;
    dots.choose(step.copy);
  }
  if (step.message === chosen?.message) {
    showLife();
  }
}

function showScene(picture) {
  risks.show(picture.scene);
  diagram.show(picture.scene);
  dots.showScene(picture);
  line.say("notice", picture.scene.notice);
  line.say("refusal", picture.scene.refusal);
  byId("refusal-details").hidden = !picture.scene.refusalDetails;
  setText(byId("refusal-details").lastChild, picture.scene.refusalDetails);
  news.showBeginning(beginningOf(picture.scene));
  news.showState(picture.scene.busy ? ratesIn(picture.scene)
    : BROKER_NEWS[picture.scene.broker] ?? "");
}

// Return what to do before the first message.
function beginningOf({queues}) {
  const existing = queues.filter(({missing}) => !missing);
  if (saved) {
    return "Todavía no ha pasado nada.";
  }
  if (!existing.length) {
    return "Ejecuta tu programa en otra terminal, o pulsa «Arrancar» para ver el ejemplo del kit.";
  }
  return existing.some(isKitConsumerQueue)
    ? "Arranca un consumidor, publica un evento y sigue su punto."
    : "Publica un mensaje con tu programa, y sigue su punto.";
}

function ratesIn({rates}) {
  const [published, delivered, settled] = ["published", "delivered", "settled"]
    .map((name) => Math.round(rates[name] ?? 0).toLocaleString("es"));
  return "Pasan demasiados mensajes para dibujarlos uno a uno. Cada segundo:"
    + ` ${published} publicados, ${delivered} entregados, ${settled} con ack.`;
}

// how: "jump", or one step "forward" or "back".
function showMoment(n, how) {
  const picture = log.pictureAt(n);
  const [{step} = {}] = log.between(n - 1, n);
  if (how === "forward" && step) {
    dots.go(step);
  } else {
    dots.show(picture, how !== "back");
  }
  const before = shownUntil;
  shownUntil = n;
  if (!saved && !time.isLive && n !== before) {
    forgetStatus();
  }
  code?.hideMark(n !== log.last); // it is that of the latest step
  if (n < before || before < log.forgotten.until) {
    recountWork();
  } else {
    work.count(log.between(before, n));
  }
  if (saved) { // what came before its totals begin is counted from the start of the log
    countAs(n < saved.since ? {} : saved);
    work.notePrinted(n === log.last ? saved.printed : undefined);
  }
  showScene(picture);
  buttons?.show();
  diagram.update();
  news.show(log.findLastStep(n, (each) => !diagram.isFolded(work.queueOf(each))));
  showLife();
}

// Count the whole log again, up to the moment that is shown.
function recountWork() {
  [...uncounted].filter(({n}) => n <= log.forgotten.until).forEach((step) => uncounted.delete(step));
  work.reset();
  work.count(log.between(-Infinity, shownUntil).filter(({step}) => !uncounted.has(step)));
}

// Count from the entry after `since`, with what the board's own scripts have printed since then.
function countAs({since = 0, printed}) {
  const working = printed?.working ?? [];
  if (since !== work.since || working.join() !== work.working.join()) {
    Object.assign(work, {since, working});
    recountWork();
  }
}

// Show the board's reply to GET /lesson. `playing` is the step that the panel shows, if any.
function showStatus({position, since, work: printed, outbox, unconfirmed}, playing) {
  if (time.isLive || time.n === position) {
    countAs({since, printed});
    work.notePrinted(printed, !dots.isBehind(log.last));
    showOutbox(outbox, unconfirmed);
  }
  diagram.focusOn(playing?.queues);
  diagram.update();
  code.show(playing);
  flowchart.show(playing?.flowchart);
}

// The board tells only of the present, so a picture of another moment leaves that out.
function forgetStatus() {
  work.notePrinted();
  showOutbox();
}

function showMore(showsMore) {
  document.body.classList.toggle("shows-more", showsMore);
  byId("more").setAttribute("aria-pressed", String(showsMore));
  diagram.update(); // at once, because a key may be about to choose a button of a hidden row
}

// Return whether the dots have caught up with entry n.
function hasShown(n) {
  return (time.n ?? log.last) >= n && !dots.isBehind(n) && !catchUp;
}

function choose(step) {
  chosen = step?.copy === chosen?.copy ? null : step;
  dots.choose(chosen?.copy);
  showLife();
}

function showLife() {
  life.show(chosen?.copy, time.isLive ? log.last : time.n);
}

export async function run(order, name) {
  if (!await isWanted(order)) {
    return;
  }
  if (!time.isLive) {
    time.goLive();
  }
  line.begin(name);
  const answer = await send(order);
  if (answer?.ok && !byId("lesson").hidden && order.do !== "leave") {
    line.answer(""); // the diagram shows the result
  } else if (answer) {
    line.answer(answer.sentence, !answer.ok);
  }
  if (answer?.ok === false) {
    prediction.close();
  }
  if (answer?.question
      && await showModal(answer.title, make("p", "", answer.question), [answer.yes]) === 0) {
    await run({...order, sure: true, asked: answer.asked}, name);
  }
}

async function isWanted(order) {
  if (order.sure) { // the user has already confirmed it
    return true;
  }
  if (order.do === "lesson") { // the lesson's code replaces both panels
    prediction.close();
    choose(null);
  }
  const lessonAsks = !byId("lesson").hidden;
  return lessonAsks || !asksBefore() || prediction.ask(order);
}

function openSaved({title, message, entries}) {
  receive(entries);
  time.goTo(log.last, "jump");
  const day = new Date(log.latest.scene.at * 1000).toLocaleDateString("es", {dateStyle: "long"});
  line.say("title", title || `Lo que pasó el ${day}`);
  line.say("notice", ""); // at first, the title takes precedence
  line.say("refusal", "");
  choose(log.entries.findLast(({step}) => step && step.message === message)?.step);
}

listenToChoice(byId("dots"), (copy) => choose(dots.stepOf(copy)));
document.addEventListener("visibilitychange", showPresent);
listenToKeys((text) => line.answer(text));
if (saved) {
  openSaved(saved);
} else {
  const sayIfSilent = () => line.answer(asksBefore() ? "" : NO_QUESTIONS);
  byId("asks").addEventListener("click", sayIfSilent);
  sayIfSilent();
  new ClassView(run);
  byId("more").onclick = () => showMore(!document.body.classList.contains("shows-more"));
  panel = new LessonPanel(run, buttons,
    {hasShown, onStatus: showStatus, onEnterOrLeave: () => showMore(false)});
  listenToLog(() => log.last, receive, (problem) => line.say("alone", problem));
}
