// The details that a node reports about itself: its membership view, timers, stored entries and latest packets.

import { inOrder } from "./consensus.js";
import { h, say } from "./dom.js";
import { usesTokens } from "./token.js";
import { bytes, clockTime, count, duration } from "./words.js";

/** @import {Decoded, Inside, Member} from "./types.js" */
/** @import {World} from "./world.js" */

/** The remaining time at which a timer's bar is full. */
const TIMER_SCALE_MS = 5_000;

/**
 * Updates the sections in place, so that collapsed ones stay collapsed.
 * @param {HTMLElement} container
 * @param {Inside | null} details
 * @param {World} world
 */
export function inside(container, details, world) {
  if (!details) {
    const reason = world.demo
      ? "This node is not running, so it cannot be queried."
      : "Details are only available for the local agent. Open this node's own page to see them.";
    if (container.textContent !== reason) container.replaceChildren(h("p", { class: "soft" }, reason));
    return;
  }
  if (container.children.length !== 4)
    container.replaceChildren(
      ...["view", "timers", "queue", "packets"].map((id) =>
        h("details", { open: id !== "queue", "data-part": id }, h("summary", {}), h("div", { class: "scroll", tabindex: 0 })),
      ),
    );
  const parts = /** @type {[string, Element[]][]} */ ([
    [
      `Membership view: ${count(details.view.length, "member")}`,
      [memberTable(details.view)],
    ],
    ["Time until each timer fires", [h("ul", { class: "timers" }, ...details.timers.map(timer))]],
    [
      `Stored entries${health(details.health)}`,
      [
        h(
          "dl",
          { class: "facts" },
          ...Object.entries(details.queue).map(([name, n]) =>
            h("div", {}, h("dt", {}, name.replaceAll("_", " ")), h("dd", {}, String(n))),
          ),
        ),
      ],
    ],
    [packetsTitle(details.packets), [h("ol", { class: "packets" }, ...details.packets.map(packet))]],
  ]);
  parts.forEach(([title, content], i) => {
    const [summary, body] = container.children[i].children;
    say(summary, title);
    body.setAttribute("aria-label", title);
    const scrollTop = body.scrollTop;
    body.replaceChildren(...content);
    body.scrollTop = scrollTop;
  });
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

/** @param {Member[]} members */
function memberTable(members) {
  const headers = ["Name", "Status", "Incarnation", "Since"].map((label, i) => {
    return h("th", { scope: "col", class: i < 2 ? null : "number" }, label);
  });
  const rows = members.toSorted((a, b) => inOrder(a.name, b.name)).map(member);
  return h("table", {}, h("thead", {}, h("tr", {}, ...headers)), h("tbody", {}, ...rows));
}

/** @param {Member} member */
function member({ name, status, incarnation, since_ms }) {
  return h(
    "tr",
    {},
    h("th", { scope: "row" }, name),
    h("td", {}, h("span", { class: `says ${status}` }, status)),
    h("td", { class: "number" }, String(incarnation)),
    h("td", { class: "number" }, `${duration(since_ms)} ago`),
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
