// What the page asks before something breaks. The broker's own log tells which answer was right: the
// first step of the messages in question that an answer `shows`.
//
// before: the order that it precedes. about: which messages are in question (SUBJECTS in
// prediction.js). later_s: the answer is where the message is then, not its first step. afterStop:
// only what happens once the broker has stopped counts. What stands in braces is filled in.

const LOST = {text: "Se pierde.", shows: [{state: "lost"}, {state: "gone"}]};
const BACK = {text: "Vuelve a {queue}, y se entrega otra vez.",
  shows: [{state: "queued", again: true}]};
const DEAD = {text: "Acaba en dead_letter_queue.", shows: [{state: "dead"}]};

export const QUESTIONS = [
  {
    before: {do: "kill"}, about: "held",
    text: "{who} va a morir de golpe, con {held} sin ack. ¿Qué pasará entonces?",
    answers: [LOST, BACK, DEAD],
  },
  {
    before: {do: "cut"}, about: "held",
    text: "{who} va a perder su conexión, con {held} sin ack. ¿Qué pasará entonces?",
    answers: [LOST, BACK, DEAD],
  },
  {
    before: {do: "stop"}, about: "held",
    text: "{who} va a terminar con calma, y todavía tiene {held} sin ack. ¿Qué hará primero?",
    answers: [
      {text: "Borrar lo que le queda.", shows: [{state: "lost"}, {state: "gone"}]},
      {text: "Acabar lo que ha empezado, y dar su ack.", shows: [{state: "done"}]},
      {text: "Devolver todo a {queue}.", shows: [{state: "queued", again: true}]},
    ],
  },
  {
    before: {do: "broker", act: "restart"}, about: "standing", afterStop: true,
    text: "El broker va a parar y a arrancar. ¿Qué pasará con {message}, que espera en {queue}?",
    answers: [
      LOST,
      {text: "Sigue ahí: el broker lo guardó en disco.", shows: [
        {reason: "survived"}, {state: "queued", again: false}, {state: "held"}, {state: "waiting"},
        {state: "dead"}]},
      {text: "Vuelve a quien lo publicó.", shows: [{state: "published"}]},
    ],
  },
  {
    before: {do: "fail", mode: "transient"}, about: "next",
    text: "El próximo evento falla en {who}. ¿Qué hará con él después del primer fallo?",
    answers: [
      {text: "Lo intenta otra vez enseguida.", shows: [{state: "held", again: true}]},
      {text: "Lo deja esperar en una cola de reintento.", shows: [{state: "waiting"}]},
      {text: "Se rinde a la primera, sin ningún reintento.", shows: [{state: "dead"}]},
    ],
  },
  {
    before: {do: "fail", mode: "flaky", times: undefined}, about: "next",
    text: "El próximo evento falla una vez en {who}. ¿Cómo acaba?",
    answers: [LOST, {text: "Espera, y el segundo intento sale bien.", shows: [{state: "done"}]},
      DEAD],
  },
  {
    before: {do: "fail", mode: "permanent"}, about: "next",
    text: "El fallo del próximo evento en {who} no tiene arreglo. ¿Qué hará con él?",
    answers: [
      {text: "Lo intenta varias veces.", shows: [{state: "waiting"}]},
      {text: "Lo aparta sin más intentos en dead_letter_queue.", shows: [{state: "dead"}]},
      {text: "Lo borra.", shows: [{state: "done"}, {state: "gone"}, {state: "lost"}]},
    ],
  },
  {
    before: {do: "fail", mode: "malformed"}, about: "next",
    text: "Lo próximo que llega a {who} no es un evento: no hay quien lo lea. ¿Qué pasará?",
    answers: [
      {text: "{who} muere.", shows: [{state: "queued", again: true}]},
      {text: "{who} lo aparta en dead_letter_queue.", shows: [{state: "dead"}]},
      {text: "{who} lo borra.", shows: [{state: "done"}, {state: "gone"}, {state: "lost"}]},
    ],
  },
  {
    before: {do: "fail", mode: "crash"}, about: "next",
    text: "El próximo evento mata a {who}. ¿Dónde estará el evento después?",
    answers: [LOST, BACK, DEAD],
  },
  {
    before: {do: "fail", mode: "slow"}, about: "next", later_s: 2,
    text: "{who} tarda 30 segundos con el próximo evento. ¿Dónde está el evento mientras tanto?",
    answers: [
      {text: "En {queue}, entre los listos.", shows: [{state: "queued"}]},
      {text: "En {who}, sin ack.", shows: [{state: "held"}]},
      {text: "En una cola de reintento.", shows: [{state: "waiting"}]},
    ],
  },
  {
    before: {do: "fail", mode: "unroutable"}, about: "at the exchange",
    text: "El próximo mensaje es para una cola que no existe. ¿Qué hará el broker?",
    answers: [
      {text: "Lo guarda hasta que exista.", shows: [{state: "queued"}]},
      {text: "No se lo queda, y se lo dice a quien lo publicó.", shows: [{state: "lost"}]},
      DEAD,
    ],
  },
];
