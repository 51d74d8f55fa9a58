// The details that a node reports about itself: its membership view, timers, stored entries and latest packets.

import { inOrder } from "./consensus.js";
import { h, say } from "./dom.js";
import { usesTokens } from "./token.js";
import { bytes, clockTime, count, duration } from "./words.js";

/** @import {Decoded, Inside, Member, Node, Opinion, Row} from "./types.js" */
/** @import {World} from "./world.js" */
/** @typedef {[title: string, content: Element]} Part */

/** The remaining time at which a timer's bar is full. */
const TIMER_SCALE_MS = 5_000;

export class Details {
  /** The sections are updated in place, so that collapsed ones stay collapsed. */
  #sections = ["view", "timers", "queue", "packets"].map((id) =>
    h("details", { open: id !== "queue", "data-part": id }, h("summary", {}), h("div", { class: "scroll", tabindex: 0 })),
  );
  #note = h("p", { class: "soft" });
  #rendered = "";
  element = h("div", { class: "inside" }, ...this.#sections, this.#note);

  /** @param {Node} node @param {World} world */
  update(node, world) {
    const { clock, moment, isRecorded } = world;
    const view = isRecorded ? moment.views.get(node.name) : undefined;
    /** @type {Inside | undefined} */
    const details = view && world.sample(`node ${node.name}`);
    const note = details ? "" : whyMissing(node, world);
    const rendered = JSON.stringify([node.name, view && [...view], details, note, Math.floor(clock.shown / 1_000)]);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    say(this.#note, note);
    /** @type {Part[]} */
    const members = view ? [[`Membership view: ${count(view.size, "member")}`, memberTable(view, details?.view ?? [], clock.shown)]] : [];
    const parts = [...members, ...(details ? sampledParts(details) : [])];
    for (const [i, section] of this.#sections.entries()) {
      section.hidden = i >= parts.length;
      const [title, ...content] = parts[i] ?? [""];
      const [summary, body] = section.children;
      say(summary, title);
      body.setAttribute("aria-label", title);
      const scrollTop = body.scrollTop;
      body.replaceChildren(...content);
      body.scrollTop = scrollTop;
    }
  }
}

/** @param {Node} node @param {World} world */
function whyMissing({ watched, runs }, { clock, isRecorded }) {
  if (!watched) return "Details are only available for the local agent. Open this node's own page to see them.";
  if (!isRecorded) return "This moment was not recorded.";
  if (runs === "stopped" || runs === "paused") return "This node is not running, so it cannot be queried.";
  return clock.live ? "" : "Its timers and packets were not recorded at this time. The page records them while this panel is open.";
}

/** @param {Inside} details @returns {Part[]} */
function sampledParts(details) {
  const entries = Object.entries(details.queue).map(([name, n]) =>
    h("div", {}, h("dt", {}, name.replaceAll("_", " ")), h("dd", {}, String(n))),
  );
  return [
    ["Time until each timer fires", h("ul", { class: "timers" }, ...details.timers.map(timer))],
    [`Stored entries${health(details.health)}`, h("dl", { class: "facts" }, ...entries)],
    [packetsTitle(details.packets), h("ol", { class: "packets" }, ...details.packets.map(packet))],
  ];
}

/** @param {Decoded[]} packets */
function packetsTitle({ length }) {
  if (length > 0) return `Last ${count(length, "packet")}`;
  return usesTokens() ? "Packets: shown to a token with the scope admin" : "Packets: none yet, or hidden without the scope admin";
}

/** @param {unknown} health Lifeguard's local health score, where 0 is healthy. */
function health(health) {
  return typeof health === "number" ? `; local health ${health}` : "";
}

/**
 * @param {Row} view
 * @param {Member[]} sampled The stream reports a new incarnation only together with a new status. A sample has the others.
 * @param {number} at The displayed time.
 */
function memberTable(view, sampled, at) {
  const headers = ["Name", "Status", "Incarnation", "Since"].map((label, i) => {
    return h("th", { scope: "col", class: i < 2 ? null : "number" }, label);
  });
  const incarnations = new Map(sampled.map(({ name, status, incarnation }) => [`${status} ${name}`, incarnation]));
  const rows = [...view].sort(([a], [b]) => inOrder(a, b)).map(([name, opinion]) => {
    return member(name, { ...opinion, incarnation: incarnations.get(`${opinion.status} ${name}`) ?? opinion.incarnation }, at);
  });
  return h("table", {}, h("thead", {}, h("tr", {}, ...headers)), h("tbody", {}, ...rows));
}

/** @param {string} name @param {Opinion} opinion @param {number} at */
function member(name, { status, incarnation, since }, at) {
  return h(
    "tr",
    {},
    h("th", { scope: "row" }, name),
    h("td", {}, h("span", { class: `says ${status}` }, status)),
    h("td", { class: "number" }, String(incarnation)),
    h("td", { class: "number" }, `${duration(at - since)} ago`),
  );
}

/** @param {{name: string, in_ms: number}} timer */
function timer({ name, in_ms }) {
  const meter = h("progress", {
    max: TIMER_SCALE_MS,
    value: Math.max(0, Math.min(TIMER_SCALE_MS, in_ms)),
    "aria-label": `${name} in ${duration(in_ms)}`,
  });
  return h("li", {}, h("span", {}, name), meter, h("span", { class: "number" }, duration(in_ms)));
}

/** @param {Decoded} packet */
function packet({ at_ms, dir, peer, bytes: size, sealed, messages }) {
  const arrow = dir === "in" ? "←" : "→";
  const head = h(
    "p",
    {},
    h("span", { class: `way ${dir}` }, `${arrow} ${peer}`),
    h("span", { class: "soft" }, `${clockTime(at_ms)} · ${bytes(size)}${sealed ? " · encrypted" : ""}`),
  );
  return h("li", {}, head, ...messages.map((message) => h("code", {}, message)));
}
