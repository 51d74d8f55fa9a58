// Follows the story of the demo's current scene: fetches it, and opens the view or the replay that shows it.

import { request } from "./ask.js";
import { replay } from "./events.js";
import { currentRoute, navigate } from "./route.js";

/** @import {Story} from "./types.js" */
/** @import {World} from "./world.js" */

const POLL_MS = 200;

export class StoryFollower {
  #world;
  #nextPollAt = 0;
  /** The id of the current scene's event, once its replay has begun. @type {string | null} */
  #replayed = null;
  #hadExchange = false;
  #hasOpenedExchange = false;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
  }

  frame() {
    this.poll();
    this.#followEvent(this.#world.latest.story?.event ?? null);
    this.#followExchange(!!this.#world.story?.exchange);
  }

  /** Fetches the story if that is due. */
  async poll() {
    const { demo, connection } = this.#world;
    if (!demo || connection !== "live" || performance.now() < this.#nextPollAt) return;
    this.#nextPollAt = Infinity;
    const { data } = await request("/story.json");
    this.#nextPollAt = performance.now() + POLL_MS;
    if (!data) return;
    /** @type {Story | null} */
    const story = data.story.step ? { ...data.story, preparation: data.preparation } : null;
    this.#world.onStory(story, data.sides);
  }

  /** @param {string | null} id */
  #followEvent(id) {
    const { clock, latest } = this.#world;
    const event = latest.events.get(id ?? "");
    // The present does not interrupt a user who has gone back in time.
    if (id === this.#replayed || !(clock.live || clock.isInExcerpt)) return;
    // The stream may be behind the story.
    if (id && (latest.infections.get(id)?.size ?? 0) < latest.nodes.size) return;
    this.#replayed = id;
    clock.goLive();
    if (event) replay(this.#world, event);
  }

  /** Switches between the cluster and the exchange, unless the user has opened another view. @param {boolean} hasExchange */
  #followExchange(hasExchange) {
    if (hasExchange === this.#hadExchange) return;
    this.#hadExchange = hasExchange;
    const view = currentRoute().view || "cluster";
    if (this.#hasOpenedExchange && view === "exchange") navigate("#cluster", { replace: true });
    this.#hasOpenedExchange = hasExchange && ["cluster", "exchange"].includes(view);
    if (this.#hasOpenedExchange) navigate("#exchange", { replace: true });
  }
}
