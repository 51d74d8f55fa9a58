// The legend of the cluster view. It explains only the layers that are drawn.

import { byId, h } from "./dom.js";
import { symbol } from "./symbols.js";
import { isJoining } from "./trail.js";

/** @import {SymbolName} from "./symbols.js" */
/** @import {World} from "./world.js" */
/** @typedef {Partial<Record<SymbolName, string>>} Entries The label of each symbol. */

const STATES = { alive: "alive", suspect: "suspect", dead: "dead", left: "left" };
const PACKETS = { swim: "failure detection", state: "state exchange", event: "event" };
const EVENT = {
  susceptible: "susceptible: lacks it",
  infective: "infective: forwards it",
  removed: "removed: has finished",
  branch: "passed the event to",
};
const WRITE = { written: "has the last write", older: "has another value" };

export class Legend {
  #world;
  #content = h("div");
  #rendered = "";

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    // Between these widths, the open legend would cover nodes. On a narrower screen it is below them.
    const open = window.innerWidth > 1_100 || window.innerWidth <= 860;
    byId("legend").append(h("details", { open }, h("summary", {}, "Legend"), this.#content));
  }

  update() {
    const { moment } = this.#world;
    const marks = drawnMarks(this.#world);
    const peers = moment.partition.sides.length > 0 ? "peers on its side" : "peers";
    const notes = [`Shape: the status that most ${peers} see. Ring: the share of each status.`];
    if (this.#world.shows("average") && moment.kept.length > 0) {
      notes.push("Numbers: the node's value below its name, its copy of the average inside.");
    }
    const rendered = JSON.stringify([marks, notes]);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    const lists = [list("Marks", marks), list("Nodes", STATES), list("Packets", PACKETS)];
    this.#content.replaceChildren(...lists, ...notes.map((note) => h("p", {}, note)));
  }
}

/** @param {World} world */
function drawnMarks(world) {
  const { moment, drawnRumor, drawnStory: story } = world;
  /** @type {Entries} */
  const marks = { ...(drawnRumor && EVENT), ...(world.shows("write") && moment.write && WRITE) };
  if (story?.step === "start") marks.unknown = "in no peer's view";
  if (moment.partial) marks.neighbours = "neighbours";
  if (story?.old_links) marks.link = "new neighbours";
  if (story?.arrows.length) Object.assign(marks, isJoining(story) ? { arrow: "joined through" } : { accusation: "first to suspect" });
  return marks;
}

/** @param {string} title @param {Entries} entries */
function list(title, entries) {
  const items = Object.entries(entries).map(([name, label]) => h("li", {}, symbol(/** @type {SymbolName} */ (name)), label));
  return h("ul", { "aria-label": title, hidden: items.length === 0 }, ...items);
}
