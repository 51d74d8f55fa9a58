// The legend of a pane, with the number of nodes in each state and of packets of each kind at the time shown.

import { h, say } from "../page/dom.js";
import { KIND_NAMES, KINDS, packetIcon } from "./packets.js";

/** @import {Kind} from "./packets.js" */
/** @import {Snapshot} from "./snapshot.js" */
/** @import {Trace} from "./trace.js" */
/** @import {View} from "./views.js" */

/**
 * @typedef {object} Entry
 * @property {string} name The CSS class.
 * @property {string | false | undefined} label An entry without a label is omitted.
 * @property {Kind} [kind]
 * @property {number | string} [value]
 * @property {number} [max] The widest value, for which space is reserved so that the legend does not move during playback.
 */

/** The CSS class of each state. */
const STATE_CLASSES = ["s", "i", "r", "x"];

export class Legend {
  #states = h("ul", { class: "facts states", "aria-label": "Nodes and lines" });
  #packets = h("ul", { class: "kinds", "aria-label": "Packets" });
  element = h("div", { class: "keys" }, this.#states, this.#packets);

  clear() {
    for (const list of [this.#states, this.#packets]) show(list, []);
  }

  /** @param {Trace} trace @param {View} view @param {Snapshot} snapshot */
  draw(trace, view, { at, counts, cycle, maxTraffic }) {
    const { cycles, topology, nodes } = trace;
    const { average } = cycles[cycle];
    const crashed = trace.crashes === 1 && trace.outcome?.origin_copies ? "crashed sender" : "crashed";
    // With churn, the picture has spare places for the nodes that join.
    const absent = trace.outcome?.final_residue === undefined ? crashed : "down or not joined";
    const labels = [...view.states, trace.crashes > 0 && absent];
    show(this.#states, [
      ...labels.map((label, state) => ({ name: STATE_CLASSES[state], label, value: counts[state], max: nodes })),
      { name: "arrow", label: view.arrows },
      { name: "edge", label: cycles[0].edges && view.edges },
      { name: "new-edge", label: cycles.some(({ cycle, edges }) => cycle > 0 && edges) && "new link" },
      { name: "link", label: topology && "messages on the widest link", value: maxTraffic, max: 999 },
      { name: "mean", label: average !== undefined && "true average", value: average?.toFixed(1) },
    ]);
    const total = trace.sentBefore(Infinity);
    const isSampled = cycles.some(({ one_in }) => one_in > 1);
    const sent = isSampled ? null : trace.sentBefore(at);
    const { one_in } = cycles[Math.min(cycle + 1, cycles.length - 1)];
    const kinds = KIND_NAMES.filter((kind) => total[kind]);
    show(this.#packets, [
      { name: "heading", label: kinds.length > 0 && (isSampled ? `1 in ${one_in} packets` : "Sent so far") },
      ...kinds.map((kind) => ({
        name: kind,
        kind,
        label: kind === "other" && kinds.length > 1 ? "other" : KINDS[kind].label,
        ...(sent && { value: sent[kind] ?? 0, max: total[kind] }),
      })),
    ]);
  }
}

/** @param {HTMLElement} list @param {Entry[]} entries */
function show(list, entries) {
  const shown = entries.filter(({ label }) => label);
  const key = shown.map(({ label, max }) => [label, max]).join();
  if (key !== list.dataset.key) list.replaceChildren(...shown.map(item));
  list.dataset.key = key;
  for (const [i, figure] of list.querySelectorAll("b").entries()) say(figure, String(shown[i].value ?? ""));
}

/** @param {Entry} entry */
function item({ name, label, kind, value, max }) {
  const figure = h("b", {});
  figure.style.minWidth = `${String(max ?? "").length}ch`;
  return h("li", { class: name }, kind ? packetIcon(kind) : null, `${label}${value === undefined ? "" : ": "}`, figure);
}
