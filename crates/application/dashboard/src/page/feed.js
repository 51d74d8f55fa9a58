// The connection to the server: fetches a snapshot, follows the event stream, and repeats both after a gap.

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
  /** @type {EventSource | TokenEventSource | null} */
  #stream = null;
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
    stream.addEventListener("open", () => this.refresh());
    stream.addEventListener("error", () => this.#onLost(stream));
    stream.addEventListener("lagged", () => this.refresh());
    for (const kind of KINDS)
      stream.addEventListener(kind, (message) => this.#onMessage(kind, /** @type {MessageEvent<string>} */ (message)));
    this.#resetSilenceTimer();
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
    if (!picture) return this.#onLost(this.#stream);
    // A snapshot may arrive from a server that has just stopped, or that refuses the stream.
    const isOpen = this.#stream?.readyState === EventSource.OPEN;
    if (isOpen || this.lastContact === 0) this.lastContact = Date.now();
    this.#listener.onPicture(picture, Math.max(0, Date.now() - requestedAt));
    if (isOpen) this.#listener.onConnection("live");
    pending.forEach((item) => this.#listener.onItem(item));
    if (this.#refreshAgain) this.refresh();
    else if (lacksView(picture) || pending.length === MAX_PENDING) {
      this.#refreshTimer = window.setTimeout(() => this.refresh(), RETRY_MS);
    }
  }

  /** @param {string} kind @param {MessageEvent<string>} message */
  #onMessage(kind, message) {
    this.lastContact = Date.now();
    this.#resetSilenceTimer();
    const item = { kind, ...JSON.parse(message.data), entry: message.lastEventId };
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

  /**
   * Reopens a stream that the browser has closed. One that the browser reopens itself resumes after the last id.
   * @param {EventTarget | null} stream
   */
  #onLost(stream) {
    if (!stream || stream !== this.#stream) return;
    this.#listener.onConnection("lost");
    if (this.#retryTimer) return;
    this.#retryTimer = window.setTimeout(() => {
      this.#retryTimer = 0;
      if (this.#stream?.readyState === EventSource.CLOSED) this.start();
      else if (this.#stream?.readyState === EventSource.OPEN) this.refresh();
    }, RETRY_MS);
  }
}
