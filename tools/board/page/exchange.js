// The box of an exchange, and beside it the boxes of the programs that publish to it.

import {make, setText} from "./dom.js";
import {plural} from "./format.js";
import {DEFAULT_EXCHANGE, KIT_PUBLISHER} from "./layout.js";
import {keyLabels} from "./links.js";
import {outcomeList, showOutcomes} from "./outcome_list.js";
import {hasRisks} from "./risks.js";
import {scriptName, slots} from "./row.js";

export class ExchangeBox {
  constructor(diagram, place) {
    this._place = place;
    this.element = make("section", "exchange");
    this.element.dataset.node = place;
    this.element.setAttribute("aria-label", `Exchange ${nameOf(place)}`);
    const title = make("h3");
    title.append(scriptName(nameOf(place)));
    this._kind = make("small", "kind");
    this._role = make("small", "role");
    this._sources = make("div", "sources");
    this._lastKey = make("small", "last-key");
    this._unroutable = make("strong", "unroutable");
    this._folded = make("small", "folded");
    this.element.append(title, this._kind, this._role, this._sources, slots(place), this._lastKey,
      this._unroutable, this._folded);
    this.publishers = make("div", "publishers");
    diagram.append(this.publishers, this.element);
    this._drawnPublishers = this._drawnSources = "";
  }

  place(firstRow, rows) {
    for (const part of [this.element, this.publishers]) {
      part.style.gridRow = `${firstRow} / span ${rows}`;
    }
  }

  // group: see layout.js. hiddenQueues: how many of its queues are folded away.
  show({kind, publishers}, links, scene, work, hiddenQueues) {
    const {unroutable} = work.at(this._place);
    const key = kind === "fanout" ? "" : work.lastPublish(this._place)?.key;
    const mayHaveExisted = work.lastPublish(this._place) || work.hasForgotten;
    const absence = mayHaveExisted ? "no existe" : "no existe todavía";
    setText(this._kind, kind ? `exchange ${kind}` : absence);
    this.element.classList.toggle("missing", !kind);
    const takesDeadLetters = links.some(
      (link) => link.kind === "dead-letters" && link.target === this._place);
    setText(this._role, kind && takesDeadLetters ? "recibe lo rechazado" : "");
    this.element.classList.toggle("only-dead-letters", takesDeadLetters && !publishers.length);
    setText(this._lastKey, key ? `última clave: ${scene.labels.get(key) ?? key}` : "");
    setText(this._unroutable, unroutable
      ? work.totalAt(this._place, `${unroutable.toLocaleString("es")} sin cola`) : "");
    setText(this._folded, hiddenQueues
      ? `también a ${plural(hiddenQueues, "cola", "colas")} del kit` : "");
    this._showSources(links.filter(({source, target}) => target === this._place
      && source.startsWith("exchange:")), scene, work);
    this._showPublishers(publishers, scene, work);
  }

  // The bindings from other exchanges.
  _showSources(links, scene, work) {
    const drawn = JSON.stringify(links.map((link) => [link.id, work.isLit(link)]));
    if (drawn === this._drawnSources) {
      return;
    }
    this._drawnSources = drawn;
    this._sources.replaceChildren(...links.map((link) => {
      const from = nameOf(link.source);
      const line = make("small", "source",
        link.kind === "alternate" ? `lo que no tiene cola en ${from} ` : `desde ${from} `);
      line.dataset.source = link.source;
      line.append(...keyLabels([link], scene, work));
      return line;
    }));
  }

  _showPublishers(publishers, scene, work) {
    const boxes = publishers.map((each) => ({...each, isRisky: hasRisks(scene, each.id)}));
    if (JSON.stringify(boxes) !== this._drawnPublishers) {
      this._drawnPublishers = JSON.stringify(boxes);
      this.publishers.replaceChildren(...boxes.map(publisherBox));
    }
    this.publishers.querySelectorAll(".outcomes").forEach(
      (list, index) => showOutcomes(list, work.sentBy(scene, boxes[index].id)));
  }

  remove() {
    this.element.remove();
    this.publishers.remove();
  }
}

export function nameOf(place) {
  return place === DEFAULT_EXCHANGE ? "predeterminado" : place.slice(DEFAULT_EXCHANGE.length);
}

function publisherBox({id, name, language, queue, isRisky, targets}) {
  const box = make("section", "publisher");
  box.dataset.publisher = id;
  box.dataset.targets = JSON.stringify(targets);
  box.setAttribute("aria-label", id === KIT_PUBLISHER ? "Publicadores del kit" : name);
  const title = make("h3", isRisky ? "has-risks" : "");
  title.title = language ?? "";
  title.append(scriptName(name));
  box.append(title, make("small", "", queue ? "también consume" : ""), outcomeList());
  return box;
}
