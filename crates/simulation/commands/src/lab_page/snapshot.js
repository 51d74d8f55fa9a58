// The state of all nodes at one time of a run. A snapshot only moves forward; going back starts from a key frame.

import { fold } from "./fnv.js";

/** @import {Hash} from "./fnv.js" */
/** @import {Cycle, Trace} from "./trace.js" */

/** The length of a cycle, in microseconds. */
export const CYCLE = 1_000_000;
/** The length of one entry in the flat lists of state changes, packets and edge changes. */
export const STRIDE = 4;
/** The length of one entry in the flat list of estimates, and the factor by which its value is scaled. */
const [ESTIMATE_STRIDE, ESTIMATE_SCALE] = [3, 1e6];
/** The length of one entry in the flat list of messages per link. */
const TRAFFIC_STRIDE = 3;
/** The states of a node, as encoded in the hash of a run. */
export const [SUSCEPTIBLE, INFECTIVE, REMOVED, CRASHED] = [0, 1, 2, 3];

export class Snapshot {
  at = -1;
  /** The last cycle that has ended. Cycle 0 is time zero. */
  cycle = -1;
  /** The nodes whose state has changed since the reader last cleared this list. @type {number[]} */
  changed = [];
  /** The edges of a tree or an overlay, each as `node * nodes + peer`. @type {Set<number>} */
  edges = new Set();
  /** The number of changes to `edges` so far. */
  edgeChanges = 0;
  /** The messages on the busiest link of a topology, up to the end of `cycle`. */
  maxTraffic = 0;
  /** The messages on each link, with keys as in `edges`. @type {Map<number, number>} */
  #traffic = new Map();
  /** Each node's estimate of an average. @type {number[]} */
  estimates = [];
  /** The offset of the first entry that has not been applied, in each list of the following cycle. */
  #next = { changes: 0, edges: 0, estimates: 0 };

  /** @param {number} nodes @param {Readonly<Hash>} hash */
  constructor(nodes, hash) {
    this.states = new Uint8Array(nodes);
    /** The number of nodes in each state. */
    this.counts = [nodes, 0, 0, 0];
    /** The hash of the states at the end of each cycle so far. */
    this.hash = hash;
  }

  copy() {
    const copy = new Snapshot(0, this.hash);
    [copy.at, copy.cycle, copy.#next] = [this.at, this.cycle, { ...this.#next }];
    [copy.states, copy.counts] = [this.states.slice(), [...this.counts]];
    [copy.edges, copy.edgeChanges, copy.estimates] = [new Set(this.edges), this.edgeChanges, [...this.estimates]];
    [copy.#traffic, copy.maxTraffic] = [new Map(this.#traffic), this.maxTraffic];
    return copy;
  }

  /**
   * @param {Trace} trace
   * @param {number} at Not before the current time. At the end of a cycle, no event of the next one has been applied.
   */
  advance(trace, at) {
    while (this.cycle + 1 < trace.cycles.length && (this.cycle + 1) * CYCLE <= at) {
      this.#apply(trace.cycles[this.cycle + 1], Infinity);
      this.#addTraffic(trace.cycles[this.cycle + 1]);
      this.hash = fold(this.hash, this.states);
      this.cycle += 1;
      this.#next = { changes: 0, edges: 0, estimates: 0 };
    }
    if (this.cycle + 1 < trace.cycles.length) this.#apply(trace.cycles[this.cycle + 1], at);
    this.at = at;
  }

  /** Applies the events of a cycle that precede `until`. @param {Cycle} cycle @param {number} until */
  #apply({ changes, edges = [], estimates = [] }, until) {
    const next = this.#next;
    for (; next.changes < changes.length && changes[next.changes] < until; next.changes += STRIDE) {
      const [node, state] = [changes[next.changes + 1], changes[next.changes + 2]];
      this.counts[this.states[node]] -= 1;
      this.counts[state] += 1;
      this.states[node] = state;
      this.changed.push(node);
    }
    for (; next.edges < edges.length && edges[next.edges] < until; next.edges += STRIDE) {
      const edge = edges[next.edges + 1] * this.states.length + edges[next.edges + 2];
      if (edges[next.edges + 3]) this.edges.add(edge);
      else this.edges.delete(edge);
      this.edgeChanges += 1;
    }
    for (; next.estimates < estimates.length && estimates[next.estimates] < until; next.estimates += ESTIMATE_STRIDE) {
      this.estimates[estimates[next.estimates + 1]] = estimates[next.estimates + 2] / ESTIMATE_SCALE;
    }
  }

  /** @param {Cycle} cycle */
  #addTraffic({ link_messages: list = [] }) {
    for (let i = 0; i < list.length; i += TRAFFIC_STRIDE) {
      const total = this.trafficOf([list[i], list[i + 1]]) + list[i + 2];
      this.#traffic.set(list[i] * this.states.length + list[i + 1], total);
      this.maxTraffic = Math.max(this.maxTraffic, total);
    }
  }

  /** Returns the messages that a link has delivered up to the end of `cycle`. @param {[lower: number, upper: number]} link */
  trafficOf([lower, upper]) {
    return this.#traffic.get(lower * this.states.length + upper) ?? 0;
  }

  /** Returns the edges as pairs of a node and its parent or neighbour. Mutual neighbours form one pair. */
  edgePairs() {
    const nodes = this.states.length;
    /** @type {[number, number][]} */
    const pairs = [...this.edges].map((edge) => [Math.floor(edge / nodes), edge % nodes]);
    return pairs.filter(([node, peer]) => node < peer || !this.edges.has(peer * nodes + node));
  }
}
