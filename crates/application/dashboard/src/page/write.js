// The key that was last written in the demo: each node's copy of it, and a box that counts them.

import { request } from "./ask.js";
import { byId, h } from "./dom.js";
import { count, distinguish } from "./words.js";

/** @import {KeyCopy, StateValue, Write} from "./types.js" */
/** @import {World} from "./world.js" */

/** The pause between two reads of all copies. It is shorter than a gossip round, so that each round is visible. */
const POLL_MS = 150;
/** The pause while another layer is shown, when the copies are read only for a replay. */
const BACKGROUND_POLL_MS = 1_000;
/** The number of other values that the box lists, and the number of characters that fit for each. */
const MAX_OTHERS = 3;
const OTHER_LENGTH = 14;

export class WrittenKey {
  #world;
  #box = byId("write");
  #rendered = "";
  /** The time of the last response. It is infinite while a request is pending. */
  #polledAt = -Infinity;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
  }

  update() {
    const write = shownWrite(this.#world);
    const rendered = JSON.stringify([write, this.#world.clock.live]);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    this.#box.replaceChildren(...(write ? describe(write, this.#world.clock.live) : []));
  }

  frame() {
    const { latest, connection } = this.#world;
    const isDue = performance.now() - this.#polledAt >= (this.#world.shows("write") ? POLL_MS : BACKGROUND_POLL_MS);
    if (isDue && connection === "live" && latest.write && !latest.write.copies) this.#poll(latest.write.written);
  }

  /** @param {StateValue} written */
  async #poll(written) {
    this.#polledAt = Infinity;
    const { key, namespace, node } = written;
    const query = new URLSearchParams(namespace ? { key, namespace } : { key, node });
    const { data } = await request(`/v1/demo/copies?${query}`);
    this.#polledAt = performance.now();
    if (data) this.#world.onSample(sampleName(written), data.copies);
  }
}

/** @param {StateValue} written */
const sampleName = (written) => `copies ${JSON.stringify(written)}`;

/** Returns the write that the cluster view shows, with the copies of the displayed time. @param {World} world @returns {Write | null} */
function shownWrite(world) {
  const write = world.shows("write") && world.isRecorded ? world.moment.write : null;
  return write && { written: write.written, copies: write.copies ?? world.sample(sampleName(write.written)) };
}

/** Returns the distinct values that the nodes have, if the key is shown. @param {World} world */
export function shownValues(world) {
  return [...new Set(Object.values(shownWrite(world)?.copies ?? {}).flatMap((copy) => copy?.value ?? []))];
}

/** Returns the key as the command line spells it. @param {StateValue} written */
export const fullKey = ({ namespace, key }) => (namespace ? `${namespace}/${key}` : key);

/**
 * Returns whether a copy is the result of this write. The versions of a shared key are not comparable between nodes.
 * @param {StateValue | null} copy
 * @param {StateValue} written
 */
function isCurrent(copy, written) {
  if (copy?.value !== written.value || copy.node !== written.node) return false;
  return written.namespace !== undefined || copy.version >= written.version;
}

/**
 * Returns a node's copy, if the key is shown and the node has it.
 * @param {World} world
 * @param {string} name
 * @returns {KeyCopy | null}
 */
export function copyAt(world, name) {
  const write = shownWrite(world);
  const copy = write?.copies?.[name];
  return write && copy ? { value: copy.value, isCurrent: isCurrent(copy, write.written) } : null;
}

/** Returns the lines of the box. @param {Write} write @param {boolean} isLive */
function describe({ written, copies }, isLive) {
  const isShared = fullKey(written).includes("/");
  const facts = [isShared ? `shared key, written by ${written.node}` : `${written.node}'s own key, not shared`];
  if (copies) {
    const all = Object.values(copies);
    facts.push(`on ${all.filter((copy) => isCurrent(copy, written)).length} of ${all.length} running nodes`);
    facts.push(...describeOthers(all.flatMap((copy) => (copy && !isCurrent(copy, written) ? copy : [])), written));
    if (!isShared && copies[written.node] === null) facts.push("a restart discards a node's own keys");
  } else if (!isLive) facts.push("its copies were not recorded");
  const title = h("strong", {}, h("span", {}, fullKey(written)), h("span", { class: "payload" }, written.value));
  return [h("p", {}, title), ...facts.map((fact) => h("p", { class: "facts" }, fact))];
}

/** Counts the nodes that have each other write. @param {StateValue[]} others @param {StateValue} written */
function describeOthers(others, written) {
  const values = [...new Set([written, ...others].map(({ value }) => value))];
  const writes = [...Map.groupBy(others, ({ value, node }) => JSON.stringify([value, node])).values()].slice(0, MAX_OTHERS);
  return writes.map(([{ value, node }, ...rest]) => `${distinguish(value, values, OTHER_LENGTH)} from ${node} on ${count(rest.length + 1, "node")}`);
}
