// Decide which queues, exchanges and publishers the diagram draws, and in which order.

import {hasFallenInRestart} from "./entries.js";
import {
  DEAD_LETTERS, isExampleBlocked, isKitConsumerQueue, isKitDeadLetterQueue, KIT_CONSUMERS,
} from "./kit.js";

export const DEFAULT_EXCHANGE = "exchange:";
// In a diagram with several publishers, all of the kit's own share one box. It is also their name in
// a scene's `sent`.
export const KIT_PUBLISHER = "kit";

// view: {focus, showsAll, unfolds}. `focus` has the aliases of the queues that a lesson is about.
//
// The result has:
//   groups    each exchange, with its publishers and the queues that stand beside it
//   rest      the queues that stand beside no exchange; the kit's dead letter queue is the last
//   links     the links between all of these
//   folded    the kit's queues that nobody uses
//   hidesKit  the kit's controls are of no use for what is drawn
//   isSimple  there is one exchange, and only the kit publishes
export function layOut(scene, work, view) {
  const inLesson = view.focus.length > 0 && !view.showsAll;
  const folded = view.focus.length ? [] : unusedKitQueues(scene, work);
  const hidden = view.unfolds ? [] : folded;
  const queues = scene.queues.filter(
    (queue) => view.showsAll || (!hidden.includes(queue) && isNeeded(queue, scene, work, view)));
  const isBlocked = !view.focus.length && isExampleBlocked(queues);
  const isKitAside = hidden.length > 0 || isBlocked;
  const isByName = inLesson && !isAboutKit(view.focus) && areReachedByName(queues, scene);
  const links = isByName ? linksByName(queues, work) : scene.links.filter(
    ({source, target}) => !inLesson || ![source, target].includes(DEFAULT_EXCHANGE));
  const places = isByName ? [DEFAULT_EXCHANGE]
    : exchangesToDraw(scene, work, queues, links, inLesson, isKitAside);
  const drawn = new Set([...places, ...queues.flatMap(placesOf)]);
  const drawnLinks = links.filter(({source, target}) => drawn.has(source) && drawn.has(target));
  const publishers = publishersOf(scene, work, places, inLesson, isKitAside);
  const groups = inFlowOrder(places, drawnLinks, scene, queues).map((place) => ({
    place,
    kind: isByName ? "direct" : scene.exchanges.find((each) => each.place === place)?.kind ?? "",
    publishers: publishers.filter(({targets}) => targets[0] === place),
    queues: queues.filter((queue) => exchangeBeside(queue, drawnLinks, places, scene) === place),
  }));
  return {
    groups,
    rest: queues.filter((queue) => !groups.some((group) => group.queues.includes(queue))),
    links: drawnLinks,
    folded,
    hidesKit: isKitAside && !queues.some(isKitConsumerQueue)
      && (isBlocked || !places.includes(scene.exchange)),
    isSimple: groups.length === 1 && publishers.every(({id}) => id === KIT_PUBLISHER),
  };
}

// The places of a queue and of the retry queues that are drawn below it.
export function placesOf(queue) {
  return [queue, ...queue.retries].map(({name}) => `queue:${name}`);
}

// The name that lessons use for a queue, as in tools/lessons/conditions.py.
export function aliasOf(queue) {
  if (queue === DEAD_LETTERS) {
    return "fallidos";
  }
  return queue.startsWith("amq.gen") ? "efímera" : queue.split("_queue")[0];
}

// Those that exist stay if they are all that a published message can reach.
function unusedKitQueues({queues, exchange}, work) {
  const kitQueues = queues.filter(isKitConsumerQueue);
  if (kitQueues.every(({missing}) => missing)) {
    return work.hasForeignPrograms || queues.some(({kit}) => !kit) ? kitQueues : [];
  }
  const unused = kitQueues.filter((queue) => work.hasForeignPrograms && !hasFallenInRestart(queue)
    && !work.usedQueues.has(queue.name) && !hasLosses(work.lossesOf(queue.name)));
  const hasOthers = queues.some((queue) => queue.bound && !unused.includes(queue));
  return hasOthers || !work.lastPublish(exchange) ? unused : unused.filter(({missing}) => missing);
}

function hasLosses({lost, missing}) {
  return lost + missing > 0;
}

function isNeeded(queue, scene, work, {focus}) {
  const {name, ready, unacked, bound} = queue;
  const isConsumed = scene.programs.some((program) => program.queue === name);
  if (focus.includes(aliasOf(name))) {
    return true;
  }
  if (isKitDeadLetterQueue(queue)) {
    const {longest, last} = work.at(`queue:${name}`);
    return (isConsumed && !queue.missing) || ready + unacked + longest > 0 || last !== null;
  }
  if (!focus.length) {
    return true;
  }
  // A lesson about the kit's exchange also shows who else gets its events.
  return queue.kit ? isConsumed : bound && isAboutKit(focus);
}

function isAboutKit(focus) {
  return focus.some((alias) => [...KIT_CONSUMERS, "efímera"].includes(alias));
}

// Return whether the default exchange is the only one that leads to these queues.
function areReachedByName(queues, {links}) {
  const places = queues.filter((queue) => !isKitDeadLetterQueue(queue)).flatMap(placesOf);
  return places.length > 0
    && !links.some(({source, target}) => source !== DEFAULT_EXCHANGE && places.includes(target));
}

// The default exchange leads to every queue, so only the way of its last message is drawn.
function linksByName(queues, work) {
  return queues.filter(({name}) => name === work.lastPublish(DEFAULT_EXCHANGE)?.key).map(
    ({name}) => ({id: name, source: DEFAULT_EXCHANGE, target: `queue:${name}`, key: "", kind: ""}));
}

function exchangesToDraw(scene, work, queues, links, inLesson, isKitAside) {
  const queuePlaces = queues.flatMap(placesOf);
  const linked = links.flatMap(({source, target}) => (queuePlaces.includes(target) ? [source]
    : queuePlaces.includes(source) ? [target] : []));
  const others = inLesson ? [] : scene.exchanges.map(({place}) => place)
    .filter((place) => place !== scene.exchange || !isKitAside || work.lastPublish(place)
      || scene.programs.some(({foreign, exchanges}) => foreign && exchanges.includes(place))
      || links.some(({source, target}) => [source, target].includes(place)
        && !target.startsWith("queue:")));
  const lostByName = !inLesson && work.at(DEFAULT_EXCHANGE).unroutable ? [DEFAULT_EXCHANGE] : [];
  const listed = linked.filter((place) => scene.exchanges.some((each) => each.place === place));
  const places = [...new Set([...listed, ...others, ...lostByName])];
  const needsKitExchange = !places.length || (!inLesson && queues.some(isKitConsumerQueue));
  return needsKitExchange ? [...new Set([...places, scene.exchange])] : places;
}

// Each exchange comes before those that get its messages. The kit's is the first.
function inFlowOrder(places, links, scene, queues) {
  const feederOf = (source) => (source.startsWith("exchange:") ? source : exchangeBeside(
    queues.find((queue) => placesOf(queue).includes(source)), links, places, scene));
  const feeds = links.filter(({target}) => target.startsWith("exchange:"))
    .map(({source, target}) => ({from: feederOf(source), to: target}));
  const ordered = new Set();
  const visit = (place) => {
    if (!ordered.has(place)) {
      ordered.add(place);
      feeds.filter(({from}) => from === place).forEach(({to}) => visit(to));
    }
  };
  const sorted = places.toSorted((one, other) => (other === scene.exchange) - (one === scene.exchange)
    || one.localeCompare(other, "es"));
  sorted.filter((place) => !feeds.some(({to}) => to === place)).forEach(visit);
  sorted.forEach(visit); // those in a cycle
  return [...ordered];
}

// A queue stands beside the first exchange that it is bound to, but rather not the default one.
function exchangeBeside(queue, links, places, scene) {
  if (isKitDeadLetterQueue(queue)) {
    return null;
  }
  const sources = links.filter(({target}) => target === `queue:${queue.name}`)
    .map(({source}) => source);
  const fallback = places.length === 1 ? places[0] : queue.kit && scene.exchange;
  return sources.find((source) => source !== DEFAULT_EXCHANGE) ?? sources[0] ?? fallback;
}

// Each has the places of the drawn exchanges that it publishes to, in `targets`.
function publishersOf(scene, work, places, inLesson, isKitAside) {
  const foreign = inLesson ? [] : scene.programs.filter((program) => program.foreign);
  // Before it has published, the kit's box stands only where there would be no publisher.
  const isWanted = !isKitAside
    && !foreign.some(({exchanges}) => exchanges.includes(scene.exchange));
  // A lesson draws no other publisher.
  const used = inLesson ? places.filter((place) => work.lastPublish(place)) : work.kitTargets;
  const kit = {id: KIT_PUBLISHER, name: "Publicador",
    exchanges: [...new Set([...isWanted ? [scene.exchange] : [], ...used])]};
  return [kit, ...foreign]
    .map((each) => ({...each, targets: each.exchanges.filter((place) => places.includes(place))}))
    .filter(({targets}) => targets.length);
}
