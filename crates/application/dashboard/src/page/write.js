// The key that was last written in the demo: each node's copy of it, and a box that counts them.

import { request } from "./ask.js";
import { byId, h } from "./dom.js";

/** @import {KeyCopy, StateValue, Write} from "./types.js" */
/** @import {World} from "./world.js" */

/** The pause between two reads of all copies. It is shorter than a gossip round, so that each round is visible. */
const POLL_MS = 150;

export class WrittenKey {
  #world;
  #box = byId("write");
  #rendered = "";
  #nextPollAt = 0;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
  }

  update() {
    const write = shownWrite(this.#world);
    const rendered = JSON.stringify(write);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    this.#box.replaceChildren(...(write ? describe(write) : []));
  }

  frame() {
    const { latest, connection } = this.#world;
    const isDue = performance.now() >= this.#nextPollAt && connection === "live";
    if (isDue && latest.write && !latest.write.isSupplied && this.#world.shows("write")) this.#poll(latest.write.written);
  }

  /** @param {StateValue} written */
  async #poll(written) {
    this.#nextPollAt = Infinity;
    const { key, namespace, node } = written;
    const query = new URLSearchParams(namespace ? { key, namespace } : { key, node });
    const { data } = await request(`/v1/demo/copies?${query}`);
    this.#nextPollAt = performance.now() + POLL_MS;
    // The user may have written again meanwhile.
    if (data && this.#world.latest.write?.written === written) this.#world.onWrite({ written, copies: data.copies });
  }
}

/** @param {World} world */
const shownWrite = (world) => (world.shows("write") ? world.moment.write : null);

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

/** Returns the lines of the box. @param {Write} write */
function describe({ written, copies }) {
  const facts = [`written by ${written.node}`];
  if (copies) {
    const all = Object.values(copies);
    facts.push(`on ${all.filter((copy) => isCurrent(copy, written)).length} of ${all.length} running nodes`);
    if (!written.namespace && copies[written.node] === null) facts.push("a restart discards a node's own keys");
  }
  const title = h("strong", {}, h("span", {}, fullKey(written)), h("span", { class: "payload" }, written.value));
  return [h("p", {}, title), ...facts.map((fact) => h("p", { class: "facts" }, fact))];
}
