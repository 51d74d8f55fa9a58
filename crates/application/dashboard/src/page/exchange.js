// The exchange view: the SYN, ACK and ACK2 of one captured exchange, as a diagram and three cards.

import { request } from "./ask.js";
import { byId, h, say, set } from "./dom.js";
import { differing, read } from "./notation.js";
import { sequence } from "./sequence.js";
import { bytes, clockTime, count } from "./words.js";

/** @import {Line} from "./notation.js" */
/** @import {Exchange} from "./types.js" */
/** @import {World} from "./world.js" */

const MESSAGES = /** @type {const} */ (["syn", "ack", "ack2"]);
/** The pause between two requests while the view waits for an exchange. */
const POLL_MS = 500;

export class ExchangeView {
  #world;
  #title = h("p", { class: "lead" });
  #sequence = h("div", { class: "sequence" });
  #cards = h("div", { class: "exchange" });
  #next = h("button", { type: "button" }, "Capture next");
  #node = h("select", { id: "exchange-at" });
  #problem = h("p", { class: "problem", role: "status", hidden: true });
  /** The exchange that is shown in the present. @type {Exchange | undefined} */
  #captured;
  /** The exchange of the demo's scene, as JSON. */
  #sceneKey = "";
  /** While the view waits for an exchange, the time after which that must have ended. @type {number | null} */
  #waitsFrom = 0;
  /** The time of the next request. It is infinite while a request is pending. */
  #nextPollAt = 0;
  #rendered = "";
  #namesKey = "";

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    const latest = h("button", { type: "button", class: "quiet", click: () => this.#capture(0) }, "Show latest");
    const field = h("label", { class: "field", for: "exchange-at" }, "Node", this.#node);
    const bar = h("div", { class: "row" }, this.#next, field, latest);
    this.#next.addEventListener("click", () => this.#capture(world.clock.now));
    const explanation = h(
      "p",
      { class: "soft small" },
      "SYN lists the initiator's digests as node:generation:version. ACK requests what the peer is missing and carries its newer values. ACK2 carries the requested values. Only differences are transferred; they are highlighted.",
    );
    byId("view-exchange").append(
      h("div", { class: "head" }, h("h2", {}, "Exchange"), bar),
      this.#title,
      this.#problem,
      this.#sequence,
      explanation,
      this.#cards,
    );
  }

  update() {
    const { clock, names, moment, story } = this.#world;
    const watched = names.filter((name) => moment.nodes.get(name)?.watched);
    if (this.#namesKey !== watched.join()) {
      this.#namesKey = watched.join();
      const previous = this.#node.value;
      this.#node.replaceChildren(...watched.map((name) => h("option", { value: name }, name)));
      if (watched.includes(previous)) this.#node.value = previous;
    }
    const ofScene = story?.exchange ? { ...story.exchange, at: story.subjects[0] } : undefined;
    if (clock.live) this.#followScene(ofScene);
    const isWaiting = clock.live && this.#waitsFrom !== null;
    say(this.#next, isWaiting ? "Waiting for an exchange" : "Capture next");
    set(this.#next, "aria-busy", isWaiting ? "true" : null);
    this.#problem.hidden = !clock.live || this.#problem.textContent === "";
    this.#display(clock.live ? this.#captured : (ofScene ?? this.#world.sample("exchange")));
  }

  frame() {
    const isDue = this.#world.connection === "live" && performance.now() >= this.#nextPollAt;
    if (isDue && this.#waitsFrom !== null && this.#node.value) this.#poll(this.#node.value);
  }

  /** Shows the exchange of the demo's scene, until the user asks for another. @param {Exchange | undefined} exchange */
  #followScene(exchange) {
    const key = JSON.stringify(exchange) ?? "";
    if (key === this.#sceneKey) return;
    this.#sceneKey = key;
    if (!exchange) return;
    this.#captured = exchange;
    this.#waitsFrom = null;
    say(this.#problem, "");
  }

  /** Waits for an exchange of the selected node that has ended after this time. @param {number} from */
  #capture(from) {
    this.#waitsFrom = from;
    this.#world.clock.goLive();
    this.#world.revision += 1;
  }

  /** Fetches the latest exchange that a node initiated. @param {string} at */
  async #poll(at) {
    this.#nextPollAt = Infinity;
    const { data: trace, problem } = await request(`/v1/trace?at=${encodeURIComponent(at)}`);
    this.#nextPollAt = performance.now() + POLL_MS;
    if (this.#waitsFrom === null || at !== this.#node.value) return;
    const hasNone = problem?.code === "no-exchange";
    const none = `${at} has not initiated an exchange yet: its state has always matched its peers'.`;
    say(this.#problem, hasNone ? none : problem ? `Cannot show an exchange: ${problem.detail}.` : "");
    const isNew = trace?.at_ms > this.#waitsFrom;
    if (isNew) this.#captured = { ...trace, at };
    if (isNew || (problem && !hasNone)) this.#waitsFrom = null;
    this.#world.revision += 1;
  }

  /** @param {Exchange | undefined} exchange */
  #display(exchange) {
    const { live } = this.#world.clock;
    const rendered = JSON.stringify(exchange ?? live);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    const missing = live ? "No exchange yet. Nodes exchange state only when their views differ." : "No exchange was recorded at this time.";
    say(this.#title, exchange ? describe(exchange) : missing);
    this.#sequence.replaceChildren(...(exchange ? sequence(exchange) : []));
    this.#cards.replaceChildren(...(exchange ? exchangeCards(exchange) : []));
  }
}

/** @param {Exchange} exchange */
function describe(exchange) {
  const { at, with: peer, at_ms } = exchange;
  return `${at} with ${peer} at ${clockTime(at_ms)}: the state of ${count(differing(read(exchange)).size, "node")} differed`;
}

/**
 * Returns the cards of SYN, ACK and ACK2, with the lines of the nodes that differ highlighted.
 * @param {Exchange} exchange
 */
export function exchangeCards(exchange) {
  const lines = read(exchange);
  const highlighted = differing(lines);
  const { at, with: peer } = exchange;
  const parts = [[part("", lines.syn)], [part("requests", lines.wants), part("newer values", lines.ack)], [part("", lines.ack2)]];
  const cards = MESSAGES.map((name, i) => card(name, i === 1 ? [peer, at] : [at, peer], exchange.bytes[i], parts[i]));
  for (const line of cards.flatMap((card) => [...card.querySelectorAll("[data-about]")])) {
    line.classList.toggle("lit", highlighted.has(line.getAttribute("data-about") ?? ""));
  }
  return cards;
}

/**
 * @param {typeof MESSAGES[number]} name
 * @param {string[]} direction The sender and the receiver.
 * @param {number} size In bytes.
 * @param {(HTMLElement | null)[]} parts
 */
function card(name, [from, to], size, parts) {
  const present = parts.filter((part) => part !== null);
  return h(
    "article",
    { class: "message", "data-message": name },
    h(
      "header",
      {},
      h("h3", {}, name.toUpperCase()),
      h("span", { class: "way" }, `${from} → ${to}`),
      h("span", { class: "bytes" }, bytes(size)),
    ),
    ...(present.length > 0 ? present : [h("p", { class: "soft" }, "empty")]),
  );
}

/** @param {string} title @param {Line[]} lines */
function part(title, lines) {
  if (lines.length === 0) return null;
  return h("div", {}, title ? h("h4", {}, title) : null, h("ul", { class: "lines" }, ...lines.map(line)));
}

/** @param {Line} line */
function line({ node, generation, version, more, text }) {
  return h(
    "li",
    { "data-about": node, "data-line": text },
    h(
      "span",
      { class: "line" },
      h("b", {}, node),
      h("span", { class: "generation" }, `:${generation}`),
      version ? h("b", { class: "version" }, `:${version}`) : null,
    ),
    ...more.map((value) => h("span", { class: "value" }, value)),
  );
}
