// A response of the API that is kept up to date by polling.

import { NO_RESPONSE, request } from "../ask.js";

/** @import {Problem} from "../ask.js" */

/** The minimum time between two requests for one path, however often it is invalidated. */
const MIN_INTERVAL_MS = 1_000;
/** The time after which a failed request is repeated. */
const RETRY_MS = 2_000;

/**
 * Browsers remove these segments from a path, even if they are percent-encoded.
 * @param {string} name
 */
export function isDotSegment(name) {
  return name === "." || name === "..";
}

/** @template T */
export class Resource {
  /** The last response. It is kept while the server is unreachable or busy, and dropped on other problems. @type {T | null} */
  data = null;
  /** Why the last request failed. @type {Problem | null} */
  problem = null;
  #receivedAt = 0;
  #intervalMs;
  #onChange;
  /** @type {string | null} */
  #path = null;
  /** Set while a request is in flight. @type {AbortController | null} */
  #inFlight = null;
  #startedAt = 0;
  #dueAt = 0;

  /** @param {number} intervalMs @param {() => void} onChange */
  constructor(intervalMs, onChange) {
    this.#intervalMs = intervalMs;
    this.#onChange = onChange;
  }

  /**
   * Requests `path` if it is new or due. At most one request is in flight.
   * @param {string | null} path Null if the resource is not needed, which discards it.
   * @param {boolean} online
   */
  poll(path, online) {
    if (path !== this.#path) {
      this.reload();
      this.#path = path;
      this.data = this.problem = null;
      this.#onChange();
    }
    if (path !== null && online && !this.#inFlight && performance.now() >= this.#dueAt) this.#load(path);
  }

  /** Brings the next request forward, subject to the rate limit. */
  invalidate() {
    this.#dueAt = Math.min(this.#dueAt, this.#startedAt + MIN_INTERVAL_MS);
  }

  /** Makes the next poll send a request, and abandons one that may return older data. */
  reload() {
    this.#inFlight?.abort();
    this.#inFlight = null;
    this.#dueAt = 0;
  }

  /**
   * Returns the age of `data` in milliseconds.
   * @param {number} now
   */
  age(now) {
    return Math.max(0, now - this.#receivedAt);
  }

  /** @param {string} path */
  async #load(path) {
    const { signal } = (this.#inFlight = new AbortController());
    this.#startedAt = performance.now();
    this.#dueAt = this.#startedAt + this.#intervalMs;
    const { data, problem } = await request(path, { signal });
    if (signal.aborted) return;
    this.#inFlight = null;
    this.problem = problem;
    if (problem) this.#dueAt = Math.min(this.#dueAt, performance.now() + RETRY_MS);
    if (![NO_RESPONSE, "busy"].includes(problem?.code ?? "")) [this.data, this.#receivedAt] = [data, Date.now()];
    this.#onChange();
  }
}
