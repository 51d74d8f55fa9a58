// The part of a run that the server has streamed so far. Times are in microseconds unless stated otherwise.

import { BASIS } from "./fnv.js";
import { CRASHED, CYCLE, Snapshot, STRIDE } from "./snapshot.js";

/** @import {Series} from "../page/series.js" */
/** @import {Kind} from "./packets.js" */

/** The kind of packet of each step of an exchange. */
export const MESSAGE_KINDS = /** @type {const} */ (["syn", "ack", "ack2"]);
/** The number of cycles between two key frames. */
const KEY_FRAME_INTERVAL = 8;
/** The number of chart points per cycle. */
const POINTS_PER_CYCLE = 20;

// The lines of `/v1/lab/run`. `lab/serve/line.rs` documents their fields.
/** @typedef {{nodes: number, command: string, topology?: Topology}} Head */
/** @typedef {{name: string, links: [number, number][], components: number, grid_width?: number, names?: string[]}} Topology */
/** @typedef {{at: number, from: number, to: number, step: number, items: string[], bytes: number}} Delivery */
/** @typedef {{node: number, generation: number, version: number, value: string | null}} TableRow */
/** @typedef {{at: number, node: number, from: number | null, rows: TableRow[]}} Table */
/** @typedef {{at: number, node: number, live: number | null, seed: number | null, unreachable: number | null}} PeerChoice */
/** @typedef {Partial<Record<Kind, number>>} KindCounts */
/** @typedef {{interval: number, messages: KindCounts, residue: number}} UpdateCost */
/**
 * @typedef {object} Cycle
 * @property {number} cycle
 * @property {number[]} changes
 * @property {number} one_in
 * @property {number[]} packets
 * @property {Kind[]} kinds
 * @property {number} messages
 * @property {number[]} [edges]
 * @property {number[]} [estimates]
 * @property {number[]} [link_messages]
 * @property {number} [average]
 * @property {number} [error]
 * @property {number} [largest_component]
 * @property {Delivery[]} [exchange]
 * @property {Table[]} [tables]
 * @property {PeerChoice[]} [rounds]
 * @property {[at: number, text: string][]} [notes]
 */
/**
 * @typedef {object} Outcome
 * @property {number} residue
 * @property {number} [final_residue] With churn, the share of all nodes that lack the item at the end.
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

/** Returns the name that notes and digests use for a node. @param {number} node */
export const nodeName = (node) => `n${node + 1}`;

export class Trace {
  /** @type {Cycle[]} */
  cycles = [];
  /** @type {Outcome | null} */
  outcome = null;
  /** The reasons why the outcome is easy to misinterpret. @type {string[]} */
  caveats = [];
  /** The numbers of susceptible, infective and removed nodes, by time in cycles. @type {Series[]} */
  counts = [[], [], []];
  /** The first infection of each node, in order of time. @type {Infection[]} */
  infections = [];
  /** @type {Delivery[]} */
  deliveries = [];
  /** @type {Table[]} */
  tables = [];
  /** @type {PeerChoice[]} */
  rounds = [];
  /** The cost with few and with many updates, if it was measured. @type {UpdateCost[]} */
  rates = [];
  /** The number of times that a node crashed or left. */
  crashes = 0;
  /** The recorded packets that were sent before each cycle. @type {KindCounts[]} */
  #sent = [{}];
  /** @type {[at: number, text: string][]} */
  notes = [];
  /** The longest latency of any packet. */
  maxLatency = 0;
  /** The first precedes the run, and the second is at time zero. @type {Snapshot[]} */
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
    const { changes, packets, exchange = [], notes = [], tables = [], rounds = [] } = cycle;
    this.#sent.push(this.sentBefore(Infinity));
    this.tables.push(...tables);
    this.rounds.push(...rounds);
    // An exchange whose SYN arrived before the run cannot be shown.
    for (const message of exchange) if (this.#exchangeUpTo(message)[0].step === 0) this.deliveries.push(message);
    this.notes.push(...notes);
    for (let i = 0; i < packets.length; i += STRIDE) this.maxLatency = Math.max(this.maxLatency, packets[i + 1] - packets[i]);
    for (let i = 0; i < changes.length; i += STRIDE) {
      const to = changes[i + 1];
      if (changes[i + 2] === CRASHED) this.crashes += 1;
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

  /** Returns whether two nodes had no edge at the start. @param {[number, number]} edge */
  isNewEdge([node, peer]) {
    const { edges } = this.#keyFrames[1];
    return !edges.has(node * this.nodes + peer) && !edges.has(peer * this.nodes + node);
  }

  /** Counts the recorded packets that were sent before a time. @param {number} at @returns {KindCounts} */
  sentBefore(at) {
    const cycle = Math.min(Math.ceil(at / CYCLE), this.cycles.length - 1);
    const { packets, kinds } = this.cycles[cycle];
    const sent = { ...this.#sent[cycle] };
    for (let i = 0; packets[i * STRIDE] < at; i++) sent[kinds[i]] = (sent[kinds[i]] ?? 0) + 1;
    return sent;
  }

  /** Returns the time at which a message was sent, unless that precedes the run. @param {Delivery} message */
  sentAt({ at, from, to }) {
    for (const { packets } of this.cycles) {
      for (let i = 0; i < packets.length; i += STRIDE) {
        if (packets[i + 1] === at && packets[i + 2] === from && packets[i + 3] === to) return packets[i];
      }
    }
    return undefined;
  }

  /** Returns the last message delivered before `now`, preceded by the others of its exchange. @param {number} now */
  exchangeAt(now) {
    const latest = this.deliveries.findLast(({ at }) => at < now);
    return latest ? this.#exchangeUpTo(latest) : [];
  }

  /** A reply is sent when the previous message arrives. @param {Delivery} reply @returns {Delivery[]} */
  #exchangeUpTo(reply) {
    const sent = this.sentAt(reply);
    const previous = this.deliveries.find(
      ({ at, from, to, step }) => at === sent && from === reply.to && to === reply.from && step === reply.step - 1,
    );
    return [...(previous ? this.#exchangeUpTo(previous) : []), reply];
  }

  /** Returns a new snapshot at a time. @param {number} at */
  snapshotAt(at) {
    const snapshot = (this.#keyFrames.findLast((frame) => frame.at <= at) ?? this.#keyFrames[0]).copy();
    snapshot.advance(this, at);
    return snapshot;
  }
}
