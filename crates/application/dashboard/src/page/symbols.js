// The symbols of the legend and of a scene's milestones.

import { s } from "./dom.js";

const circle = (/** @type {number} */ r) => `M${8 - r} 8a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0z`;
const ARROW = "M1 7H9V4L15 8L9 12V9H1z";

/** The SVG path of each symbol, by CSS class. */
const PATHS = {
  alive: circle(6.2),
  suspect: "M8 1.5L14.5 13.5H1.5z",
  dead: "M3 3L13 13M13 3L3 13",
  left: circle(5.5),
  unknown: circle(3),
  swim: circle(3.5),
  state: "M4 4H12V12H4z",
  event: "M8 2L14 8L8 14L2 8z",
  susceptible: "",
  infective: circle(7.3),
  removed: circle(7.3),
  written: circle(7.3),
  older: circle(7.3),
  started: "M3 2L14 8L3 14z",
  stopped: "M3 3H13V13H3z",
  paused: "M3 2H6.5V14H3zM9.5 2H13V14H9.5z",
  arrow: ARROW,
  accusation: ARROW,
  branch: ARROW,
  link: "M0 7H16V9.5H0z",
  neighbours: "M0 7.5H16V8.7H0z",
};
/** The symbols that show a live node with or without a halo. */
const HALOS = ["susceptible", "infective", "removed", "written", "older"];

/** @typedef {keyof typeof PATHS} SymbolName */

/** @param {SymbolName} name */
export function symbol(name) {
  const isHalo = HALOS.includes(name);
  return s(
    "svg",
    { viewBox: "0 0 16 16", width: 14, height: 14, class: "symbol", "aria-hidden": "true" },
    s("path", { class: `${isHalo ? "halo" : "mark"} ${name}`, d: PATHS[name] }),
    isHalo ? s("path", { class: "mark alive", d: circle(3.5) }) : null,
  );
}
