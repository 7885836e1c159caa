// What the buttons do, given what the diagram shows: a verb, the order for the board, and if it does
// not apply now, why not.

import {isKitDeadLetterQueue} from "./kit.js";

export const CONSUMER_KEYS = ["qwert", "asdfg", "zxcvb"]; // a row of keys for each row of the diagram

const BROKER_IS_DOWN = "El broker está parado. Arráncalo antes.";
export const BROKER_ACTIONS = [
  {key: "j", now: ({broker}) => ({
    verb: "Reiniciar", order: {do: "broker", act: "restart"},
    whyNot: broker === "down" ? BROKER_IS_DOWN : ""})},
  {key: "k", now: ({broker}) => (broker === "frozen"
    ? {verb: "Descongelar", order: {do: "broker", act: "thaw"}}
    : {verb: "Congelar", order: {do: "broker", act: "freeze"},
      whyNot: broker === "down" ? BROKER_IS_DOWN : ""})},
  {key: "l", now: ({broker}) => (broker === "down"
    ? {verb: "Arrancar", order: {do: "broker", act: "start"}}
    : {verb: "Matar", order: {do: "broker", act: "kill"}})},
];

export const DEAD_LETTER_ACTIONS = [
  {key: "n", now: (scene) => ({
    verb: "Reenviar", order: {do: "replay"}, whyNot: whyNoDeadLetters(scene)})},
  {key: "m", now: (scene) => ({
    verb: "Descartar", order: {do: "discard"}, whyNot: whyNoDeadLetters(scene)})},
];

function whyNoDeadLetters({queues}) {
  const filled = queues.filter(({deadLetters, ready, unacked}) => deadLetters && ready + unacked);
  if (filled.some(isKitDeadLetterQueue)) {
    return "";
  }
  return filled.length ? `${filled[0].name} no es del kit, y este botón solo actúa en la del kit.`
    : "No hay mensajes fallidos.";
}

// `program` is the one of the queue's consumers that is chosen, if there is any.
export const CONSUMER_ACTIONS = [
  (consumer, program, queue) => ({
    verb: "Arrancar", object: consumer, order: {do: "start", consumer},
    whyNot: queue.kit ? "" : `${queue.name} no es del kit: arranca su consumidor en una terminal.`}),
  (consumer, program) => ({
    verb: "Parar", order: {do: "stop", program: program?.id},
    whyNot: whyNotOurs(consumer, program)}),
  (consumer, program) => ({
    verb: "Matar", order: {do: "kill", program: program?.id},
    whyNot: whyNotOurs(consumer, program)}),
  (consumer, program) => ({
    verb: program?.slow ? "Acelerar" : "Frenar",
    order: {do: program?.slow ? "fast" : "slow", program: program?.id},
    whyNot: whyNotOurs(consumer, program)}),
  (consumer, program) => ({
    verb: "Cortar", order: {do: "cut", program: program?.id},
    whyNot: whyNobody(consumer, program)}),
];

function whyNobody(consumer, program) {
  return program ? "" : `El tablero no ve ningún consumidor de ${consumer}.`;
}

function whyNotOurs(consumer, program) {
  if (program && !program.ours) {
    return `Este consumidor de ${consumer} se arrancó en una terminal: detenlo allí con Ctrl-C.`
      + " Desde aquí se puede cortar su conexión.";
  }
  return whyNobody(consumer, program);
}

// Of simulate_fail_publisher.py: --mode, and --times.
export const MODES = {
  transient: "falla siempre",
  flaky: "falla una vez",
  "flaky 2": "falla 2 veces",
  "flaky 4": "falla 4 veces",
  permanent: "no tiene arreglo",
  malformed: "no es un evento",
  crash: "mata al proceso",
  slow: "tarda 30 s",
  duplicate: "llega dos veces",
  unroutable: "no tiene cola",
};
