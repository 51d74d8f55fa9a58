// The text beside a scripted run: the current SYN, ACK and ACK2 exchange, or the notes up to the time shown.

import { h, say } from "../page/dom.js";
import { exchangeCards } from "../page/exchange.js";
import { CYCLE, STRIDE } from "./snapshot.js";

/** @import {Delivery, Trace} from "./trace.js" */

const MESSAGE_NAMES = ["SYN", "ACK", "ACK2"];

/** Returns the name that notes and digests use for a node. @param {number} node */
export const nodeName = (node) => `n${node + 1}`;

/** The digests and deltas of the exchange whose message was delivered last. */
export class ExchangeStory {
  #caption = h("p", { class: "lead", role: "status" });
  #cards = h("div", { class: "exchange" });
  /** @type {Delivery | null | undefined} */
  #shown = null;

  /** @param {(direction: 1 | -1) => void} step */
  constructor(step) {
    const previous = h("button", { type: "button", class: "quiet", click: () => step(-1) }, "Previous message");
    const next = h("button", { type: "button", click: () => step(1) }, "Next message");
    this.element = h("div", { class: "story" }, h("div", { class: "row" }, previous, next), this.#caption, this.#cards);
  }

  /** @param {Trace} trace @param {number} now */
  draw(trace, now) {
    const latest = trace.deliveries.findLast(({ at }) => at < now);
    if (latest === this.#shown) return;
    this.#shown = latest;
    const caption = latest && `${nodeName(latest.to)} receives the ${MESSAGE_NAMES[latest.step]} from ${nodeName(latest.from)}`;
    say(this.#caption, caption ?? "No message has arrived yet");
    this.#cards.replaceChildren(...(latest ? cardsUpTo(trace, latest) : []));
  }
}

/** Returns the cards of a message and of those before it in its exchange. @param {Trace} trace @param {Delivery} latest */
function cardsUpTo(trace, latest) {
  /** @type {(Delivery | undefined)[]} */
  const steps = MESSAGE_NAMES.map(() => undefined);
  for (let message = /** @type {Delivery | undefined} */ (latest); message; message = answeredBy(trace, message)) {
    steps[message.step] = message;
  }
  const [initiator, peer] = (latest.step === 1 ? [latest.to, latest.from] : [latest.from, latest.to]).map(nodeName);
  const [syn, ack, ack2] = steps.map((message) => message?.items ?? []);
  const bytes = steps.map((message) => message?.bytes ?? 0);
  return exchangeCards({ at_ms: NaN, at: initiator, with: peer, syn, ack, ack2, bytes }).filter((_, step) => steps[step]);
}

/**
 * Returns the message that `reply` answers: the one that arrived when the reply was sent.
 * @param {Trace} trace
 * @param {Delivery} reply
 */
function answeredBy({ cycles, deliveries }, reply) {
  for (const { packets } of cycles) {
    for (let i = 0; i < packets.length; i += STRIDE) {
      if (packets[i + 1] !== reply.at || packets[i + 2] !== reply.from || packets[i + 3] !== reply.to) continue;
      return deliveries.find(({ at, to, step }) => at === packets[i] && to === reply.from && step === reply.step - 1);
    }
  }
  return undefined;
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
