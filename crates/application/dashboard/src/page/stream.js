// Streams of server-sent events.

import { fetchWithToken, usesTokens } from "./token.js";

/**
 * @param {string} path
 * @returns {EventSource | TokenEventSource}
 */
export function openStream(path) {
  return usesTokens() ? new TokenEventSource(path) : new EventSource(path);
}

/** A substitute for `EventSource`, which cannot send a header. It has only what the page uses, and does not reconnect. */
export class TokenEventSource extends EventTarget {
  /** @type {number} */
  readyState = EventSource.CONNECTING;
  #abort = new AbortController();
  #lastEventId = "";

  /** @param {string} path */
  constructor(path) {
    super();
    const onEnd = () => {
      this.readyState = EventSource.CLOSED;
      if (!this.#abort.signal.aborted) this.dispatchEvent(new Event("error"));
    };
    this.#read(path).then(onEnd, onEnd);
  }

  close() {
    this.readyState = EventSource.CLOSED;
    this.#abort.abort();
  }

  /** @param {string} path */
  async #read(path) {
    const response = await fetchWithToken(path, { signal: this.#abort.signal });
    if (!response.ok || !response.body) return;
    this.readyState = EventSource.OPEN;
    this.dispatchEvent(new Event("open"));
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let partial = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      const events = (partial + chunk.value).split("\n\n");
      partial = events.pop() ?? "";
      for (const event of events) this.#dispatch(event.split("\n"));
    }
  }

  /** @param {string[]} lines One event. The agent sends each field at most once. */
  #dispatch(lines) {
    const field = (/** @type {string} */ name) => lines.find((line) => line.startsWith(name))?.slice(name.length).trimStart();
    this.#lastEventId = field("id:") ?? this.#lastEventId;
    const data = field("data:");
    if (data) this.dispatchEvent(new MessageEvent(field("event:") ?? "message", { data, lastEventId: this.#lastEventId }));
  }
}
