// The kit's own example. A student may use the same names, so a name never shows whose a queue is:
// the board says so in the queue's field `kit`.

import {byId} from "./dom.js";
import {readQueue} from "./entries.js";

// The queue of each consumer. The server writes CONSUMERS into the page.
const QUEUES = new Map(Object.entries(JSON.parse(byId("kit-consumers").textContent)));
export const KIT_CONSUMERS = [...QUEUES.keys()];
export const DEAD_LETTERS = "dead_letter_queue";
const CONSUMER_QUEUES = [...QUEUES.values()];

export function isKitConsumerQueue({kit, deadLetters}) {
  return kit && !deadLetters;
}

export function isKitDeadLetterQueue({kit, deadLetters}) {
  return kit && deadLetters;
}

// Return whether the example cannot run, because another program has declared one of its queues.
export function isExampleBlocked(queues) {
  return queues.some(({name, kit}) => CONSUMER_QUEUES.includes(name) && !kit);
}

// email_queue is the queue of the consumer email.
export function consumerOf(queue) {
  return KIT_CONSUMERS[CONSUMER_QUEUES.indexOf(queue)] ?? queue.replace(/_queue$/, "");
}

export function queueOf(consumer) {
  return QUEUES.get(consumer);
}

// Add the kit's queues that do not exist yet, so that their consumers can be started.
export function withKitQueues(queues) {
  const absent = [...CONSUMER_QUEUES, DEAD_LETTERS]
    .filter((name) => !queues.some((queue) => queue.name === name))
    .map((name) => readQueue(
      {name, missing: true, bound: false, kit: true, dead_letters: name === DEAD_LETTERS}));
  return inRowOrder([...queues, ...absent]);
}

// The queues of the kit's consumers come first, and its dead letter queue is the last.
export function inRowOrder(queues) {
  const rank = (queue) => (queue.kit && CONSUMER_QUEUES.includes(queue.name)
    ? CONSUMER_QUEUES.indexOf(queue.name)
    : CONSUMER_QUEUES.length + isKitDeadLetterQueue(queue));
  return queues.toSorted((one, other) => rank(one) - rank(other));
}
