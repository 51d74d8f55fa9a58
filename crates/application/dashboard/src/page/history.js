// The last five minutes of stream items, with periodic keyframes from which the state at any time is rebuilt, and the
// samples of what the stream does not carry.

import { Moment } from "./moment.js";

/** @import {Item, Packet, Traffic} from "./types.js" */

/** The length of the history. */
export const SPAN_MS = 5 * 60_000;
/** The interval between keyframes. Rebuilding a state applies the items of at most one interval. */
const KEYFRAME_MS = 5_000;
/** Each snapshot is also a keyframe, and the suspicions view fetches one per second. */
const MAX_KEYFRAMES = SPAN_MS / 1_000;
/** The maximum number of state changes: enough for 200 nodes that each report a new status for 100 members. */
const MAX_ITEMS = 20_000;
/** The maximum number of sampled packets: five minutes at 100 per second, or 60 s at the server's maximum rate. */
const MAX_PACKETS = 30_000;
/** How long a sample stands for the state. This is twice the longest interval at which the page takes one. */
const SAMPLE_LIFETIME_MS = 2_000;

export class History {
  /** @type {Moment[]} Oldest first. */
  #keyframes = [];
  /** @type {Item[]} Oldest first. */
  #items = [];
  /** @type {Packet[]} Oldest first. */
  packets = [];
  /** @type {Traffic[]} Oldest first, one per second. */
  traffic = [];
  /** @type {{at_ms: number, name: string, value: unknown}[]} Oldest first. */
  #samples = [];

  /**
   * Adds a snapshot as a keyframe, and discards the keyframes and stream items that are newer than it.
   * @param {Moment} now
   */
  restart(now) {
    this.#keyframes = this.#keyframes.filter((moment) => moment.at < now.at);
    insertSorted(this.#keyframes, now.copy(), MAX_KEYFRAMES);
    this.#items = this.#items.filter((item) => item.at_ms <= now.at || item.entry === "");
  }

  /** @param {Item} item */
  add(item) {
    insertSorted(this.#items, item, MAX_ITEMS);
  }

  /** @param {string} name @param {unknown} value @param {number} at_ms */
  addSample(name, value, at_ms) {
    this.#samples.splice(0, after(this.#samples, at_ms - SPAN_MS));
    insertSorted(this.#samples, { at_ms, name, value }, Infinity);
  }

  /**
   * Returns the value of a sample from shortly before `at`, or that of the newest one if `at` is null.
   * @param {string} name
   * @param {number | null} at
   */
  sample(name, at) {
    const [from, to] = at === null ? [-Infinity, Infinity] : [at - SAMPLE_LIFETIME_MS, at];
    for (let i = after(this.#samples, to) - 1; i >= 0 && this.#samples[i].at_ms >= from; i--) {
      if (this.#samples[i].name === name) return this.#samples[i].value;
    }
    return undefined;
  }

  /** Adds `now` as a keyframe if one is due. @param {Moment} now */
  keep(now) {
    const last = this.#keyframes.at(-1);
    if (last && now.at - last.at < KEYFRAME_MS) return;
    insertSorted(this.#keyframes, now.copy(), MAX_KEYFRAMES);
  }

  /** @param {Packet} packet */
  packet(packet) {
    insertSorted(this.packets, packet, MAX_PACKETS);
  }

  /** @param {Traffic} traffic */
  addTraffic(traffic) {
    insertSorted(this.traffic, traffic, SPAN_MS / 1000 + 1);
  }

  /** The earliest time that can be shown. */
  get start() {
    return this.#keyframes[0]?.at ?? 0;
  }

  /** The state changes, oldest first. */
  get items() {
    return this.#items;
  }

  /**
   * Rebuilds the state of the cluster at the time `at`.
   * @param {number} at
   * @returns {Moment}
   */
  moment(at) {
    const i = this.#keyframes.findLastIndex((moment) => moment.at <= at);
    const keyframe = this.#keyframes[Math.max(i, 0)];
    const moment = keyframe?.copy() ?? new Moment();
    // For a time before the first keyframe, only the events can be rewound.
    if (moment.at > at) moment.rewind(at);
    for (let j = after(this.#items, moment.at); j < this.#items.length && this.#items[j].at_ms <= at; j++) {
      moment.apply(this.#items[j]);
    }
    return moment;
  }
}

/**
 * Returns the index of the first item that is later than `at`.
 * @param {{at_ms: number}[]} items
 * @param {number} at
 */
export function after(items, at) {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (items[middle].at_ms <= at) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Inserts an item in order of time. When the list overflows, its oldest tenth is dropped, which amortises the cost.
 * @template {{at_ms: number} | {at: number}} T
 * @param {T[]} list
 * @param {T} item
 * @param {number} maxLength
 */
function insertSorted(list, item, maxLength) {
  list.push(item);
  for (let i = list.length - 1; i > 0 && time(list[i]) < time(list[i - 1]); i--) {
    [list[i], list[i - 1]] = [list[i - 1], list[i]];
  }
  if (list.length > maxLength) list.splice(0, Math.ceil(maxLength / 10));
}

/** @param {{at_ms: number} | {at: number | string}} item */
function time(item) {
  return "at_ms" in item ? item.at_ms : Number(item.at);
}
