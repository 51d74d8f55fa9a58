// The exchange view: the SYN, ACK and ACK2 of one captured exchange, as a diagram and three cards.

import { request } from "./ask.js";
import { byId, h, say, set } from "./dom.js";
import { differing, read } from "./notation.js";
import { sequence } from "./sequence.js";
import { bytes, clockTime } from "./words.js";

/** @import {Line} from "./notation.js" */
/** @import {Exchange} from "./types.js" */
/** @import {World} from "./world.js" */

const MESSAGES = /** @type {const} */ (["syn", "ack", "ack2"]);

export class ExchangeView {
  #world;
  #title = h("p", { class: "lead" });
  #sequence = h("div", { class: "sequence" });
  #cards = h("div", { class: "exchange" });
  #next = h("button", { type: "button" }, "Capture next");
  #node = h("select", { id: "exchange-at" });
  #problem = h("p", { class: "problem", role: "status", hidden: true });
  /** @type {Exchange | null} */
  #displayed = null;
  /** The exchange of the demo's scene, as JSON. */
  #sceneKey = "";
  #waiting = true;
  #started = false;
  #namesKey = "";

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    const latest = h("button", { type: "button", class: "quiet", click: () => this.#loadLatest() }, "Show latest");
    const field = h("label", { class: "field", for: "exchange-at" }, "Node", this.#node);
    const bar = h("div", { class: "row" }, this.#next, field, latest);
    this.#next.addEventListener("click", () => this.#captureNext());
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
    const { names, moment, exchange } = this.#world;
    const watched = names.filter((name) => moment.nodes.get(name)?.watched);
    if (this.#namesKey !== watched.join()) {
      this.#namesKey = watched.join();
      const previous = this.#node.value;
      this.#node.replaceChildren(...watched.map((name) => h("option", { value: name }, name)));
      if (watched.includes(previous)) this.#node.value = previous;
    }
    this.#followScene();
    if (!this.#started && watched.length > 0) this.#start();
    // A new stream repeats a node's last exchange, however old it is.
    if (this.#waiting && exchange && !isSame(exchange, this.#displayed)) this.#display(exchange);
    say(this.#next, this.#waiting ? "Waiting for an exchange" : "Capture next");
    set(this.#next, "aria-busy", this.#waiting ? "true" : null);
    if (!this.#displayed) say(this.#title, "No exchange yet. Nodes exchange state only when their views differ.");
  }

  /** Shows the exchange of the demo's scene, until the user asks for another. */
  #followScene() {
    const { story } = this.#world.latest;
    const key = story?.exchange ? JSON.stringify(story.exchange) : "";
    if (key === this.#sceneKey) return;
    this.#sceneKey = key;
    if (!story?.exchange) return;
    this.#started = true;
    this.#problem.hidden = true;
    this.#display({ ...story.exchange, at: story.subjects[0], at_ms: NaN });
  }

  /** Shows the latest exchange from before the view was opened, until the stream delivers a new one. */
  async #start() {
    this.#started = true;
    await this.#loadLatest();
    this.#problem.hidden = true;
    if (!this.#sceneKey) this.#captureNext();
  }

  #captureNext() {
    this.#waiting = true;
    this.#world.revision += 1;
    this.#world.exchange = null;
  }

  /** Fetches and shows the latest exchange that the selected node initiated. */
  async #loadLatest() {
    const at = this.#node.value;
    const sceneKey = this.#sceneKey;
    const { data: trace, problem } = await request(`/v1/trace?at=${encodeURIComponent(at)}`);
    if (sceneKey !== this.#sceneKey) return;
    const none = `${at} has not initiated an exchange yet: its state has always matched its peers'.`;
    this.#problem.hidden = !problem;
    if (problem) say(this.#problem, problem.code === "no-exchange" ? none : `Cannot show an exchange: ${problem.detail}.`);
    if (trace) this.#display({ at_ms: NaN, ...trace, at });
  }

  /** @param {Exchange} exchange */
  #display(exchange) {
    this.#displayed = exchange;
    this.#waiting = false;
    const lines = read(exchange);
    const highlighted = differing(lines);
    const { at, with: peer } = exchange;
    const time = Number.isFinite(exchange.at_ms) ? `, captured at ${clockTime(exchange.at_ms)}` : "";
    say(this.#title, `${at} with ${peer}${time}: ${highlighted.size} of ${lines.syn.length} digests differ`);
    this.#sequence.replaceChildren(...sequence(exchange));
    this.#cards.replaceChildren(...exchangeCards(exchange));
  }
}

/** @param {Exchange} a @param {Exchange | null} b */
const isSame = (a, b) => a.at === b?.at && a.with === b.with && MESSAGES.every((name) => a[name].join() === b[name].join());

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
