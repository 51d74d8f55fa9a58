// The connection to the server: fetches a snapshot, follows the event stream, and repeats both after a gap.
//
// A browser opens only six connections to a server, so its tabs share one stream. A tab that has no stream to follow opens one,
// ranks it above the last, and relays its events. A tab that receives those of a higher rank closes its own stream and follows.

import { request } from "./ask.js";
import { openStream } from "./stream.js";

/** @import {TokenEventSource} from "./stream.js" */
/** @import {Item, Picture} from "./types.js" */

/** The delay before a lost connection is retried. */
const RETRY_MS = 1_000;
/** The server sends traffic totals every second, so a stream that is silent for this long is broken. */
const SILENCE_MS = 10_000;
/** Sampled packets, per second and watched node. */
const PACKET_RATE = 10;
/** The maximum number of items that wait for a snapshot: four seconds at the server's highest rate. */
const MAX_PENDING = 2_000;
/** The kinds of item that the page uses. */
const KINDS = [
  "up",
  "refuted",
  "suspect",
  "dead",
  "left",
  "changed",
  "event",
  "infection",
  "state",
  "packet",
  "traffic",
  "exchange",
  "kept",
  "runs",
  "loss",
  "caption",
  "scene",
];

/** @typedef {"connecting" | "live" | "lost"} Connection */
/** @typedef {{type: string, data: string, lastEventId: string}} StreamEvent */

/**
 * @typedef {object} Listener
 * @property {(picture: Picture, requestMs: number) => void} onPicture `requestMs` is how long the request took.
 * @property {(item: Item) => void} onItem
 * @property {(connection: Connection) => void} onConnection
 */

/**
 * Returns whether a running node was too busy to report its view. The stream has only changes, and cannot fill that gap.
 * @param {Picture} picture
 */
const lacksView = ({ nodes, views }) => nodes.some(({ name, watched, runs }) => watched && ["runs", "cut"].includes(runs) && !views[name]);

export class Feed {
  /** When the data was last known to be current, in Unix milliseconds on the browser's clock. */
  lastContact = 0;
  /** Null while this tab follows the stream of another. @type {EventSource | TokenEventSource | null} */
  #stream = null;
  #tabs = new BroadcastChannel("stream");
  /** The highest rank of any stream that this tab has seen open. */
  #rank = 0;
  /** Whether the last request for a snapshot failed. This tab's token may then not permit it to read another's stream. */
  #hasFailed = false;
  #listener;
  #retryTimer = 0;
  #refreshTimer = 0;
  #silenceTimer = 0;
  /** The items received while a snapshot is being fetched. @type {Item[] | null} */
  #pending = null;
  #refreshAgain = false;

  /** @param {Listener} listener */
  constructor(listener) {
    this.#listener = listener;
    this.#tabs.addEventListener("message", ({ data }) => this.#onRelayed(data));
    const release = () => {
      this.#stream?.close();
      this.#stream?.dispatchEvent(new Event("error"));
    };
    window.addEventListener("pagehide", release);
    document.addEventListener("freeze", release);
  }

  /**
   * Fetches a snapshot at once, and again whenever the stream opens, so that no change falls between the two. A resumed stream
   * alone is not enough, because the server may have restarted.
   */
  start() {
    this.refresh();
    this.#stream?.close();
    const stream = openStream(`/v1/stream?packets=${PACKET_RATE}`);
    this.#stream = stream;
    let rank = 0;
    for (const type of ["open", "error", "lagged", ...KINDS]) {
      stream.addEventListener(type, (event) => {
        const { data, lastEventId } = /** @type {MessageEvent<string>} */ (event);
        // Chance decides between tabs that open their streams at the same time.
        if (type === "open") rank = this.#rank += Math.random();
        if (rank > 0) this.#tabs.postMessage({ rank, type, data, lastEventId });
        if (type === "error") rank = 0;
        this.#onEvent({ type, data, lastEventId });
      });
    }
    this.#resetSilenceTimer();
  }

  /** @param {StreamEvent & {rank: number}} event */
  #onRelayed({ rank, ...event }) {
    if (rank < this.#rank) return;
    if (event.type === "error") return this.start();
    if (this.#stream || rank > this.#rank) {
      this.#stream?.close();
      this.#stream = null;
      this.#rank = rank;
      this.refresh();
    }
    if (event.type !== "open" && (this.#pending || !this.#hasFailed)) this.#onEvent(event);
  }

  get #isOpen() {
    return !this.#stream || this.#stream.readyState === EventSource.OPEN;
  }

  /** Whether items are held back until a snapshot arrives. */
  get isRefreshing() {
    return this.#pending !== null;
  }

  /** Fetches a snapshot, then delivers the items that arrived meanwhile. A call during a fetch schedules one more. */
  async refresh() {
    window.clearTimeout(this.#refreshTimer);
    this.#refreshAgain = this.#pending !== null;
    if (this.#pending) return;
    const pending = (this.#pending = /** @type {Item[]} */ ([]));
    const requestedAt = Date.now();
    const { data: picture } = await request("/v1/picture");
    this.#pending = null;
    this.#hasFailed = !picture;
    if (!picture) return this.#onLost();
    // A snapshot may arrive from a server that has just stopped, or that refuses the stream.
    if (this.#isOpen || this.lastContact === 0) this.lastContact = Date.now();
    this.#listener.onPicture(picture, Math.max(0, Date.now() - requestedAt));
    if (this.#isOpen) this.#listener.onConnection("live");
    pending.forEach((item) => this.#listener.onItem(item));
    if (this.#refreshAgain) this.refresh();
    else if (lacksView(picture) || pending.length === MAX_PENDING) {
      this.#refreshTimer = window.setTimeout(() => this.refresh(), RETRY_MS);
    }
  }

  /** @param {StreamEvent} event */
  #onEvent({ type: kind, data, lastEventId }) {
    if (kind === "error") return this.#onLost();
    if (kind === "open" || kind === "lagged") return void this.refresh();
    this.lastContact = Date.now();
    this.#resetSilenceTimer();
    const item = { kind, ...JSON.parse(data), entry: lastEventId };
    if (this.#pending && this.#pending.length < MAX_PENDING) this.#pending.push(item);
    else this.#listener.onItem(item);
    // A watched node has started or stopped, which adds or removes its whole view.
    if (kind === "runs") this.refresh();
  }

  /** The browser reports no error if the server freezes or the network drops its packets. */
  #resetSilenceTimer() {
    window.clearTimeout(this.#silenceTimer);
    this.#silenceTimer = window.setTimeout(() => {
      this.#listener.onConnection("lost");
      this.start();
    }, SILENCE_MS);
  }

  /** Reopens a stream that the browser has closed. One that the browser reopens itself resumes after the last id. */
  #onLost() {
    this.#listener.onConnection("lost");
    if (this.#retryTimer) return;
    this.#retryTimer = window.setTimeout(() => {
      this.#retryTimer = 0;
      if (this.#stream?.readyState === EventSource.CLOSED) this.start();
      else if (this.#isOpen) this.refresh();
    }, RETRY_MS);
  }
}
