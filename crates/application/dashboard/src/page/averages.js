// The result of a standing query: each node's gauge and its copy of the average, with the true average in the centre.

import { byId, h, set } from "./dom.js";
import { watchesAll } from "./events.js";
import { figure } from "./words.js";

/** @import {Has, Kept} from "./types.js" */
/** @import {World} from "./world.js" */

/** The relative error within which two averages are equal. Rounding depends on the order of addition. */
const TOLERANCE = 1e-9;

export class Averages {
  #world;
  #centre = byId("average");
  #rendered = "";

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
  }

  update() {
    const query = shownQuery(this.#world);
    const values = query ? summarise(query, truth(this.#world)) : null;
    const rendered = JSON.stringify(values);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    this.#centre.hidden = !values;
    const [title, average, convergence] = values ?? ["", "", ""];
    this.#centre.replaceChildren(h("p", { class: "name" }, title), h("strong", {}, average), h("p", {}, convergence));
    set(this.#centre, "title", title);
  }
}

/** Returns the standing query that the cluster view shows. @param {World} world @returns {Kept | undefined} */
const shownQuery = (world) => (world.shows("average") ? world.moment.kept[0] : undefined);

/** Returns a node's value and average. @param {World} world @param {string} name @returns {Has | undefined} */
export const has = (world, name) => shownQuery(world)?.nodes[name];

/**
 * Returns the average of the watched nodes' values, or null if there are none or some running node is not watched.
 * @param {World} world
 */
export function truth(world) {
  const values = Object.values(shownQuery(world)?.nodes ?? {}).flatMap(({ own }) => own ?? []);
  return values.length > 0 && watchesAll(world) ? values.reduce((a, b) => a + b) / values.length : null;
}

/** @param {number | null} average @param {number | null} truth */
export function isTrue(average, truth) {
  return average !== null && truth !== null && Math.abs(average - truth) <= TOLERANCE * Math.max(1, Math.abs(truth));
}

/**
 * Returns three lines: the gauge, its average, and either how many nodes have converged or which node reported the average.
 * @param {Kept} query
 * @param {number | null} truth
 */
function summarise({ number, group, nodes }, truth) {
  const title = `average ${number}${group && ` of ${group}`}`;
  const all = Object.entries(nodes);
  if (truth !== null) {
    const convergence = all.filter(([, { average }]) => isTrue(average, truth)).length;
    return [title, figure(truth), `${convergence} of ${all.length} converged`];
  }
  const [name, average] = all.flatMap(([name, { average }]) => (average === null ? [] : [[name, figure(average)]]))[0] ?? ["", "-"];
  return [title, average, name && `as seen by ${name}`];
}
