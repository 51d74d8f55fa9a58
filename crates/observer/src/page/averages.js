// Numbers that are kept: what each node says, the average that it knows, and the true one in the middle.

import { byId, h, set } from "./dom.js";
import { watchesAll } from "./events.js";
import { figure } from "./words.js";

/** @import {Has, Kept} from "./types.js" */
/** @import {World} from "./world.js" */

/** Sums in another order differ by less, as a share of the average. */
const SAME = 1e-9;

export class Averages {
  #world;
  #middle = byId("average");
  #explained = byId("legend-average");
  #shown = "";

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
  }

  update() {
    const kept = first(this.#world);
    const said = kept ? summed(kept, truth(this.#world)) : null;
    const shown = JSON.stringify(said);
    if (shown === this.#shown) return;
    this.#shown = shown;
    this.#middle.hidden = this.#explained.hidden = !said;
    const [title, average, known] = said ?? ["", "", ""];
    this.#middle.replaceChildren(h("p", { class: "name" }, title), h("strong", {}, average), h("p", {}, known));
    set(this.#middle, "title", title);
  }
}

/** The one that the cluster shows. @param {World} world @returns {Kept | undefined} */
const first = ({ moment }) => moment.kept[0];

/** What a node has of the one that is shown. @param {World} world @param {string} name @returns {Has | undefined} */
export const has = (world, name) => first(world)?.nodes[name];

/**
 * The average of what the watched nodes say; nothing if there are others, whose numbers nobody tells here.
 * @param {World} world
 */
export function truth(world) {
  const said = Object.values(first(world)?.nodes ?? {}).flatMap(({ own }) => own ?? []);
  return said.length > 0 && watchesAll(world) ? said.reduce((a, b) => a + b) / said.length : null;
}

/** @param {number | null} average @param {number | null} truth */
export function isTrue(average, truth) {
  return average !== null && truth !== null && Math.abs(average - truth) <= SAME * Math.max(1, Math.abs(truth));
}

/**
 * In three lines: which number, its average, who knows it.
 * @param {Kept} kept
 * @param {number | null} truth
 */
function summed({ number, group, nodes }, truth) {
  const title = `average ${number}${group && ` of ${group}`}`;
  const all = Object.entries(nodes);
  if (truth !== null) {
    const known = all.filter(([, { average }]) => isTrue(average, truth)).length;
    return [title, figure(truth), `${known} of ${all.length} converged`];
  }
  const [name, average] = all.flatMap(([name, { average }]) => (average === null ? [] : [[name, figure(average)]]))[0] ?? ["", "-"];
  return [title, average, name && `as seen by ${name}`];
}
