// The first thing on the page: the lesson or the free board, and below them all lessons. After a
// lesson, it says what was learned and what comes next.

import {commandBox} from "./command.js";
import {fetchJson} from "./connection.js";
import {byId, make, setText} from "./dom.js";

const AGAIN = "Desde el principio";
const MAX_WARNINGS = 3; // beside one lesson

// run(order, name) does what a button says, and open(name, step) starts a lesson. With
// `withList`, the list of lessons is open, and the user may close it without choosing. `ended` is
// the name of the lesson that has just ended.
export async function welcome(run, open, {withList = false, ended = ""} = {}) {
  const {lessons} = await fetchJson("lesson?list") ?? {};
  if (!lessons) {
    return;
  }
  const dialog = byId("welcome");
  const choose = (order, name) => () => {
    dialog.close();
    run(order, name);
  };
  const enter = (lesson, step) => () => {
    dialog.close();
    open(lesson, step);
  };
  // Whatever goes on in the middle of a lesson has this button beside it.
  const offerRestart = (button, {name, title} = {}, step = 0) => {
    button.hidden = !step;
    button.title = title ?? "";
    button.onclick = enter(name, 0);
    return button;
  };
  // A file with an error keeps its place, so that no other lesson is opened in its stead.
  const index = lessons.findIndex(({name}) => name === ended);
  const interrupted = lessons.find((lesson) => lesson.is_interrupted);
  const following = lessons[index]?.command ? undefined : lessons[index + 1];
  const next = index < 0 ? interrupted ?? lessons[0] : following;
  const nextStep = next?.has_ended ? 0 : next?.step;
  const start = interrupted || nextStep ? `Seguir en el paso ${nextStep + 1} de «${next.title}»`
    : "Empezar la lección";
  showEnding(lessons[index]);
  setText(byId("begin"), index < 0 ? start : `Seguir con «${next?.title}»`);
  setText(byId("begin-again"), index < 0 ? AGAIN : `Empezar «${next?.title}» desde el principio`);
  byId("begin").hidden = !next?.name;
  byId("begin").onclick = enter(next?.name, nextStep);
  offerRestart(byId("begin-again"), next, nextStep);
  byId("free").onclick = choose({do: "leave"}, "Tablero libre");
  byId("close-welcome").hidden = !withList;
  byId("close-welcome").onclick = () => dialog.close();
  byId("prepare").onclick = choose({do: "prepare"}, "Preparando la clase");
  byId("lesson-problems").replaceChildren(
    ...lessons.filter(({problem}) => problem).map(({problem}) => make("p", "", problem)));
  byId("lessons").replaceChildren(...lessons.filter(({name}) => name).map((lesson) => {
    const {name, title, step, warnings} = lesson;
    const item = make("li");
    const button = make("button", "", title);
    button.append(make("strong", "", describeProgress(lesson)));
    button.onclick = enter(name, step);
    item.append(button, offerRestart(make("button", "again", AGAIN), lesson, step),
      ...warningLines(warnings));
    return item;
  }));
  dialog.querySelector("details").open = withList;
  dialog.showModal();
}

function describeProgress({done, step, has_ended: hasEnded}) {
  const position = `paso ${step + 1} de ${done.length}`;
  if (done.every(Boolean)) {
    return step ? `✓ ${position}` : "✓ hecho";
  }
  if (hasEnded) {
    return `✓ falta el paso ${step + 1}`;
  }
  return step || done.includes(true) ? position : "";
}

function warningLines(warnings) {
  const texts = warnings.slice(0, MAX_WARNINGS).map((warning) => `Aviso: ${warning}.`);
  if (warnings.length > MAX_WARNINGS) {
    texts.push(`Avisos que no caben aquí: ${warnings.length - MAX_WARNINGS}.`);
  }
  return texts.map((text) => make("p", "warning", text));
}

function showEnding(lesson) {
  const {summary, outlook, command} = lesson ?? {};
  const title = summary ? "Lo que has aprendido" : "Fin de la lección";
  setText(byId("welcome-title"), lesson ? title : "RabbitMQ en vivo");
  byId("ending").replaceChildren(
    ...[summary, outlook].filter(Boolean).map((text) => make("p", "", text.replaceAll("`", ""))),
    ...command ? [commandBox(command)] : []);
}
