// The part of a run that the server has streamed so far. Times are in microseconds unless stated otherwise.

import { BASIS } from "./fnv.js";
import { CRASHED, CYCLE, Snapshot, STRIDE } from "./snapshot.js";

/** @import {Series} from "../page/series.js" */

/** The number of cycles between two key frames. */
const KEY_FRAME_INTERVAL = 8;
/** The number of chart points per cycle. */
const POINTS_PER_CYCLE = 20;

// The lines of `/v1/lab/run`. `lab/serve/line.rs` documents their fields.
/** @typedef {{nodes: number, command: string, topology?: Topology}} Head */
/** @typedef {{name: string, links: [number, number][], components: number, grid_width?: number, names?: string[]}} Topology */
/** @typedef {{at: number, from: number, to: number, step: number, items: string[], bytes: number}} Delivery */
/**
 * @typedef {object} Cycle
 * @property {number} cycle
 * @property {number[]} changes
 * @property {number} one_in
 * @property {number[]} packets
 * @property {number} messages
 * @property {number[]} [edges]
 * @property {number[]} [estimates]
 * @property {number[]} [link_messages]
 * @property {number} [average]
 * @property {number} [error]
 * @property {number} [largest_component]
 * @property {Delivery[]} [exchange]
 * @property {[at: number, text: string][]} [notes]
 */
/**
 * @typedef {object} Outcome
 * @property {number} residue
 * @property {number} traffic
 * @property {number} messages
 * @property {number} [bytes]
 * @property {{sent: number, planned: number}} [origin_copies]
 * @property {number | null} t50
 * @property {number | null} t99
 * @property {number} last
 * @property {number | null} error
 * @property {number} cycles
 * @property {boolean} over
 * @property {{mean: number, max: number}} [messages_per_link]
 */

/** @typedef {{at: number, from: number, to: number}} Infection `from` is -1 if no message caused it. */

export class Trace {
  /** @type {Cycle[]} */
  cycles = [];
  /** @type {Outcome | null} */
  outcome = null;
  /** A warning about the outcome, or empty. */
  caveat = "";
  /** The numbers of susceptible, infective and removed nodes, by time in cycles. @type {Series[]} */
  counts = [[], [], []];
  /** The first infection of each node, in order of time. @type {Infection[]} */
  infections = [];
  /** @type {Delivery[]} */
  deliveries = [];
  /** @type {[at: number, text: string][]} */
  notes = [];
  /** The longest latency of any packet. */
  maxLatency = 0;
  /** @type {Snapshot[]} */
  #keyFrames = [];
  /** The snapshot at the end of the last cycle. */
  #latest;
  /** The snapshot at the cycle of the outcome, once it is needed. @type {Snapshot | null} */
  #final = null;
  #infected;

  /** @param {Head} head */
  constructor({ nodes, command, topology }) {
    this.nodes = nodes;
    this.command = command;
    this.topology = topology;
    this.#latest = new Snapshot(nodes, BASIS);
    this.#keyFrames.push(this.#latest.copy());
    this.#infected = new Uint8Array(nodes);
  }

  /** The end of the last cycle received. */
  get end() {
    return (this.cycles.length - 1) * CYCLE;
  }

  /** @param {Cycle} cycle */
  add(cycle) {
    this.cycles.push(cycle);
    const { changes, packets, exchange = [], notes = [] } = cycle;
    this.deliveries.push(...exchange);
    this.notes.push(...notes);
    for (let i = 0; i < packets.length; i += STRIDE) this.maxLatency = Math.max(this.maxLatency, packets[i + 1] - packets[i]);
    for (let i = 0; i < changes.length; i += STRIDE) {
      const to = changes[i + 1];
      if (changes[i + 2] === CRASHED || this.#infected[to]) continue;
      this.#infected[to] = 1;
      this.infections.push({ at: changes[i], from: changes[i + 3], to });
    }
    for (let left = cycle.cycle === 0 ? 0 : POINTS_PER_CYCLE - 1; left >= 0; left--) {
      const at = this.end - (CYCLE * left) / POINTS_PER_CYCLE;
      this.#latest.advance(this, at);
      this.counts.forEach((series, state) => series.push([at / CYCLE, this.#latest.counts[state]]));
    }
    this.#latest.changed = [];
    if (cycle.cycle % KEY_FRAME_INTERVAL === 0) this.#keyFrames.push(this.#latest.copy());
  }

  /**
   * Returns the hash to show with a snapshot. It stays at its final value if the run continues beyond its outcome, where the
   * equivalent command ends.
   * @param {Snapshot} snapshot
   */
  hashAt(snapshot) {
    if (!this.outcome || snapshot.cycle <= this.outcome.cycles) return snapshot.hash;
    return (this.#final ??= this.snapshotAt(this.outcome.cycles * CYCLE)).hash;
  }

  /** Returns a new snapshot at a time. @param {number} at */
  snapshotAt(at) {
    const snapshot = (this.#keyFrames.findLast((frame) => frame.at <= at) ?? this.#keyFrames[0]).copy();
    snapshot.advance(this, at);
    return snapshot;
  }
}
