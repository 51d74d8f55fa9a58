// The text beside a scripted run: the current SYN, ACK and ACK2 exchange, or the notes up to the time shown.

import { h, say } from "../page/dom.js";
import { exchangeCards } from "../page/exchange.js";
import { KINDS, packetIcon } from "./packets.js";
import { currentRound, describeRound } from "./rounds.js";
import { CYCLE } from "./snapshot.js";
import { stateTable } from "./tables.js";
import { MESSAGE_KINDS, nodeName } from "./trace.js";

/** @import {Delivery, Trace} from "./trace.js" */

/** The exchange whose message was delivered last: its round, the tables of both nodes, and its messages. */
export class ExchangeStory {
  #caption = h("p", { class: "lead", role: "status" });
  #round = h("p", { class: "round" });
  #tables = h("div", { class: "tables" });
  #cards = h("div", { class: "exchange" });
  /** @type {Delivery | null | undefined} */
  #shown = null;

  /** @param {(direction: 1 | -1) => void} step */
  constructor(step) {
    const previous = h("button", { type: "button", class: "quiet", click: () => step(-1) }, "Previous message");
    const next = h("button", { type: "button", click: () => step(1) }, "Next message");
    const bar = h("div", { class: "row" }, previous, next, this.#caption);
    this.element = h("div", { class: "story" }, bar, this.#round, this.#tables, this.#cards);
  }

  /** @param {Trace} trace @param {number} now */
  draw(trace, now) {
    const messages = trace.exchangeAt(now);
    const latest = messages.at(-1);
    if (latest === this.#shown) return;
    this.#shown = latest;
    const caption = latest && `${nodeName(latest.to)} receives the ${messageName(latest)} from ${nodeName(latest.from)}`;
    say(this.#caption, caption ?? "No message has arrived yet");
    const round = currentRound(trace, now);
    say(this.#round, round ? describeRound(round) : "");
    this.#tables.replaceChildren(...(latest ? tables(trace, messages) : []));
    this.#cards.replaceChildren(...(latest ? cards(messages) : []));
  }
}

/** @param {Delivery} message */
const messageName = ({ step }) => KINDS[MESSAGE_KINDS[step]].label;

/** Returns both tables, with an arrow for each message between them. @param {Trace} trace @param {Delivery[]} messages */
function tables(trace, messages) {
  const [{ from, to }] = messages;
  const arrows = messages.map((message) => h("li", {}, packetIcon(MESSAGE_KINDS[message.step]), messageName(message)));
  return [stateTable(trace, from, messages), h("ol", { class: "hops" }, ...arrows), stateTable(trace, to, messages)];
}

/** @param {Delivery[]} messages */
function cards(messages) {
  const [{ from, to }] = messages;
  const [syn, ack = [], ack2 = []] = messages.map(({ items }) => items);
  const bytes = MESSAGE_KINDS.map((_, step) => messages[step]?.bytes ?? 0);
  return exchangeCards({ at_ms: NaN, at: nodeName(from), with: nodeName(to), syn, ack, ack2, bytes }).slice(0, messages.length);
}

/** The notes of a run, which scroll to the latest. */
export class NoteStory {
  element = h("ol", { class: "story notes", tabindex: 0, "aria-label": "Events so far" });

  /** @param {Trace} trace @param {number} now */
  draw({ notes }, now) {
    const count = notes.findLastIndex(([at]) => at <= now) + 1;
    if (count === this.element.childElementCount) return;
    const item = (/** @type {[number, string]} */ [at, text]) =>
      h("li", {}, h("span", { class: "soft" }, (at / CYCLE).toFixed(2)), h("span", {}, text));
    this.element.replaceChildren(...notes.slice(0, count).map(item));
    this.element.scrollTop = this.element.scrollHeight;
  }
}
