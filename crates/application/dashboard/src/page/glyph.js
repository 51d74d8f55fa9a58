// One node in the cluster view. Its shape shows its most common status among its peers, and its ring each status's share.

import { s, set, say } from "./dom.js";
import { STATUSES } from "./consensus.js";
import { figure, shorten } from "./words.js";

/** @import {Seen} from "./consensus.js" */
/** @import {Has, Infection, KeyCopy, Node, Spot} from "./types.js" */

/** The SVG path for each status, within a circle of radius 1. */
const SHAPES = {
  alive: "M-.68 0a.68.68 0 1 0 1.36 0a.68.68 0 1 0-1.36 0z",
  suspect: "M0-.72L.68.5H-.68z",
  dead: "M-.5-.5L.5.5M.5-.5L-.5.5",
  left: "M-.55 0a.55.55 0 1 0 1.1 0a.55.55 0 1 0-1.1 0z",
  unknown: "M-.3 0a.3.3 0 1 0 .6 0a.3.3 0 1 0-.6 0z",
};

/** The SVG path of the badge for each injected fault. */
const BADGES = {
  runs: "",
  paused: "M-2.2-3V3M2.2-3V3",
  cut: "M-4 3.2L4-3.2M-1.4-3.6L1.4 3.6",
  stopped: "M-2-2H2V2H-2z",
};

/** The distance between the baselines of a name and of the value below it, in pixels. */
const LINE_HEIGHT = 13;

export class Glyph {
  #halo = s("circle", { class: "halo" });
  #track = s("circle", { class: "track" });
  #shape = s("path", { class: "shape" });
  #label = s("text", { class: "label", "aria-hidden": "true" });
  #own = s("text", { class: "own" });
  #average = s("text", {});
  #copy = s("text", {});
  #note = s("text", { class: "note" });
  #copyHalo = s("circle", { class: "halo" });
  /** The node's copy of the written key, as text for the accessible name. */
  #copyText = "";
  /** How far the name moves up to make room for the value, in pixels. */
  #labelShift = 0;
  /** The gauge and the average, as text for the accessible name. */
  #gaugeText = "";
  #badge = s("g", { class: "badge" }, s("circle", { r: 7 }), s("path", {}));
  #shares = STATUSES.map((status) => s("circle", { class: `share ${status}`, pathLength: 100 }));
  #hit = s("circle", { class: "hit" });
  element = s("g", { class: "node", tabindex: 0, role: "button" });
  /** The gauge, the average and the written value. They are outside `element`, whose accessible name already includes them. */
  numbers = s("g", {}, this.#own, this.#average, this.#copy, this.#note);

  /** @param {string} name */
  constructor(name) {
    this.element.append(this.#halo, this.#copyHalo, this.#track, ...this.#shares, this.#hit, this.#shape, this.#badge, this.#label);
    set(this.element, "data-node", name);
  }

  /**
   * @param {Spot} spot
   * @param {number} radius
   * @param {string} label
   */
  place({ x, y, angle }, radius, label) {
    say(this.#label, label);
    const ring = radius * 1.12;
    for (const part of [this.element, this.numbers]) set(part, "transform", `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
    for (const circle of [this.#track, ...this.#shares]) {
      set(circle, "r", ring.toFixed(1));
      set(circle, "stroke-width", Math.max(1.6, radius * 0.17).toFixed(1));
    }
    for (const halo of [this.#halo, this.#copyHalo]) set(halo, "r", (radius * 1.55).toFixed(1));
    set(this.#hit, "r", Math.max(11, radius * 1.85).toFixed(1));
    set(this.#shape, "transform", `scale(${radius.toFixed(1)})`);
    set(this.#badge, "transform", `translate(${(radius * 1.05).toFixed(1)} ${(-radius * 1.05).toFixed(1)})`);
    const distance = radius * 1.6 + 7;
    const [cos, sin] = [Math.cos(angle), Math.sin(angle)];
    const position = (/** @type {Element} */ text, /** @type {1 | -1} */ side, /** @type {number} */ offset) => {
      set(text, "x", (side * cos * distance).toFixed(1));
      set(text, "y", (side * sin * (distance + 3) + 4 + offset).toFixed(1));
      set(text, "text-anchor", Math.abs(cos) < 0.3 ? "middle" : side * cos > 0 ? "start" : "end");
    };
    this.#labelShift = (LINE_HEIGHT * (1 - sin)) / 2;
    position(this.#label, 1, 0);
    position(this.#own, 1, LINE_HEIGHT - this.#labelShift);
    position(this.#average, -1, 0);
    position(this.#copy, -1, 0);
    position(this.#note, 1, LINE_HEIGHT - this.#labelShift);
  }

  /** @param {string} text The node's part in a scene, which goes below its name. */
  showNote(text) {
    say(this.#note, text);
  }

  /**
   * @param {KeyCopy | null} copy The node's copy of the written key, if that is shown.
   * @param {string} label As much of its value as there is room for.
   */
  showCopy(copy, label) {
    say(this.#copy, label);
    set(this.#copy, "class", copy?.isCurrent ? "written" : null);
    set(this.#copyHalo, "class", copy?.isCurrent ? "halo written" : copy ? "halo older" : "halo");
    this.#copyText = copy ? `has ${copy.isCurrent ? "the written" : "another"} value, ${shorten(copy.value)}` : "";
  }

  /**
   * @param {Has | undefined} gauge The node's value and average, if there is a standing query.
   * @param {boolean} isTrue Whether the node's average equals the true average.
   * @param {boolean} visible Whether there is room to draw the numbers.
   */
  number(gauge, isTrue, visible) {
    const [own, average] = [gauge?.own ?? null, gauge?.average ?? null].map((n) => (n === null ? "" : figure(n)));
    say(this.#own, visible ? own : "");
    say(this.#average, visible ? average : "");
    set(this.#average, "class", isTrue ? "average true" : "average");
    set(this.#label, "dy", (visible && own) || this.#note.textContent ? (-this.#labelShift).toFixed(1) : null);
    this.#gaugeText = [own && `value ${own}`, average && `cluster average ${average}`].filter(Boolean).join(", ");
  }

  /**
   * @param {Node} node
   * @param {Seen} seen
   * @param {Infection | undefined} infection The node's part in the selected event.
   * @param {{selected: boolean, picked: boolean, labelled: boolean}} marks
   */
  show(node, seen, infection, { selected, picked, labelled }) {
    const marks = [selected && "selected", picked && "picked", (labelled || seen.shown !== "alive") && "labelled"];
    set(this.element, "class", ["node", seen.shown, node.runs, ...marks.filter(Boolean)].join(" "));
    set(this.element, "aria-pressed", selected ? "true" : "false");
    set(this.element, "aria-label", [describe(node, seen, infection), this.#gaugeText, this.#copyText].filter(Boolean).join("; "));
    set(this.element, "data-status", seen.shown);
    set(this.#shape, "d", SHAPES[seen.shown]);
    set(this.#halo, "class", `halo ${infection?.state ?? ""} ${infection && !infection.via ? "origin" : ""}`);
    const badge = this.#badge.lastElementChild;
    if (badge) set(badge, "d", BADGES[node.runs]);
    this.#drawShares(seen);
  }

  /** @param {Seen} seen */
  #drawShares(seen) {
    let start = 0;
    STATUSES.forEach((status, i) => {
      const share = seen.of === 0 ? 0 : (100 * seen.by[status]) / seen.of;
      // A gap separates the segments, so that they can be distinguished without colour.
      const gap = share > 0 && share < 100 ? Math.min(3, share / 3) : 0;
      set(
        this.#shares[i],
        "stroke-dasharray",
        share > 0 ? `${(share - gap).toFixed(2)} ${(100 - share + gap).toFixed(2)}` : null,
      );
      set(this.#shares[i], "stroke-dashoffset", (25 - start).toFixed(2));
      set(this.#shares[i], "visibility", share > 0 ? null : "hidden");
      start += share;
    });
  }
}

/**
 * Returns the accessible name of a node.
 * @param {Node} node
 * @param {Seen} seen
 * @param {Infection | undefined} infection
 */
function describe(node, seen, infection) {
  const statuses = STATUSES.filter((status) => seen.by[status] > 0).map(
    (status) => `${status} in ${seen.by[status]} of ${seen.of} views`,
  );
  const parts = [node.name, statuses.join(", ") || "not in any view"];
  if (node.runs !== "runs") parts.push(node.runs === "cut" ? "partitioned" : node.runs);
  if (infection) parts.push(infection.via ? `received the event from ${infection.via}, hop ${infection.hop}` : "origin of the event");
  return parts.join("; ");
}
