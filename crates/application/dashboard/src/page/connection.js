// The banner that reports a lost connection and the age of the data.

import { byId, h, say, set } from "./dom.js";
import { age } from "./dashboard/format.js";
import { clockTime } from "./words.js";

/** @import {Feed} from "./feed.js" */
/** @import {World} from "./world.js" */

export class ConnectionBanner {
  #world;
  #feed;
  #banner = byId("banner");
  #message = h("span");
  /** Screen readers do not announce the changes of a timer. */
  #age = h("strong", { role: "timer", "aria-live": "off" });

  /** @param {World} world @param {Feed} feed */
  constructor(world, feed) {
    this.#world = world;
    this.#feed = feed;
    this.#banner.append(this.#message, " ", this.#age);
  }

  frame() {
    const { connection, known } = this.#world;
    set(document.body, "data-connection", connection);
    set(this.#banner, "hidden", connection !== "lost");
    if (connection !== "lost") return;
    const { lastContact } = this.#feed;
    const shown = known ? ` Showing its state as of ${clockTime(lastContact)}.` : "";
    say(this.#message, `The server is not responding. Retrying.${shown}`);
    say(this.#age, known ? `The data is ${age(Date.now() - lastContact)} old.` : "");
  }
}
