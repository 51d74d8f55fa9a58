// The legend of the cluster view.

import { h, s } from "./dom.js";

/** @typedef {[label: string, kind: string, path: string]} Entry */

/** @type {Entry[]} */
const STATES = [
  ["alive", "alive", "M1.8 8a6.2 6.2 0 1 0 12.4 0a6.2 6.2 0 1 0-12.4 0z"],
  ["suspect", "suspect", "M8 1.5L14.5 13.5H1.5z"],
  ["dead", "dead", "M3 3L13 13M13 3L3 13"],
  ["left", "left", "M2.5 8a5.5 5.5 0 1 0 11 0a5.5 5.5 0 1 0-11 0z"],
];
/** @type {Entry[]} */
const PACKETS = [
  ["failure detection", "swim", "M4.5 8a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0-7 0z"],
  ["state exchange", "state", "M4 4H12V12H4z"],
  ["event", "event", "M8 2L14 8L8 14L2 8z"],
];

/** Creates the legend. It starts collapsed on narrow screens, where it would cover the nodes. */
export function legend() {
  const list = (/** @type {string} */ title, /** @type {string} */ className, /** @type {Entry[]} */ entries) =>
    h("ul", { "aria-label": title, class: className }, ...entries.map(([label, kind, path]) => entry(label, kind, path)));
  const ring = h("p", {}, "Shape: the status that most peers see. Ring: the share of each status.");
  const average = "Numbers: the node's value below its name, its copy of the average inside.";
  return h(
    "details",
    { open: window.innerWidth > 1_100 },
    h("summary", {}, "Legend"),
    list("Nodes", "states", STATES),
    list("Packets", "packets", PACKETS),
    ring,
    h("p", { id: "legend-event", hidden: true }, "Arrows: which node passed the event to which."),
    h("p", { id: "legend-average", hidden: true }, average),
    h("p", { id: "legend-write", hidden: true }, "Inside: each node's value of the key. Halo: it has the last write."),
  );
}

/** @param {string} label @param {string} kind @param {string} path */
function entry(label, kind, path) {
  const icon = s(
    "svg",
    { viewBox: "0 0 16 16", width: 14, height: 14, "aria-hidden": "true" },
    s("path", { class: `mark ${kind}`, d: path }),
  );
  return h("li", {}, icon, label);
}
