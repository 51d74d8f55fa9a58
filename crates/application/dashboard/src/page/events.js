// The list of recent events, and the box that describes how the selected event spread.

import { byId, h } from "./dom.js";
import { GROWTH_MS } from "./tree.js";
import { clockTime, count, duration } from "./words.js";

/** @import {Moment} from "./moment.js" */
/** @import {Rumor} from "./types.js" */
/** @import {World} from "./world.js" */

/** The maximum number of events in the list. */
const MAX_LISTED = 12;
/** How long the replay of an event's deliveries takes, unless that would exceed `MAX_REPLAY_SPEED`. */
const REPLAY_MS = 6_000;
const MAX_REPLAY_SPEED = 1 / 4;
/** The time that is replayed before the first delivery, as a fraction of `REPLAY_MS`. Twice as much follows the last. */
const REPLAY_MARGIN = 0.12;

/**
 * How far an event has spread among the watched nodes.
 * @typedef {object} Reach
 * @property {number} got The number of nodes that have received it.
 * @property {number} of The number of nodes that were running when it was sent.
 * @property {boolean} all Whether all running nodes are watched.
 * @property {number} hops The highest hop count.
 * @property {number} sending The number of nodes that still forward it.
 * @property {number} deliveryMs The time from the first delivery to the latest one.
 * @property {number} forwardingMs The time from the first delivery to the latest time at which a node stopped forwarding it.
 */

export class Events {
  #world;
  #rendered = "";
  #list = h("ul", { class: "events" });
  #empty = h("p", { class: "soft" }, "None yet.");
  #caption = byId("caption");

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    byId("events").append(h("h2", {}, "Events"), this.#empty, this.#list);
  }

  update() {
    const { clock, moment, rumor, drawnRumor } = this.#world;
    const events = [...moment.events.values()].slice(-MAX_LISTED).reverse();
    const rows = events.map((event) => ({ event, reach: this.#reach(event), selected: event.id === rumor?.id }));
    const rendered = JSON.stringify([rows, drawnRumor?.id, clock.isInExcerpt, clock.speed]);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    this.#empty.hidden = rows.length > 0;
    const focusedId = document.activeElement?.getAttribute("data-event");
    this.#list.replaceChildren(...rows.map(({ event, reach, selected }) => this.#row(event, reach, selected)));
    const focused = focusedId && this.#list.querySelector(`[data-event="${CSS.escape(focusedId)}"]`);
    if (focused instanceof HTMLElement) focused.focus({ preventScroll: true });
    this.#caption.replaceChildren(...(drawnRumor ? eventBox(drawnRumor, this.#reach(drawnRumor)) : []));
    if (drawnRumor && clock.isInExcerpt) this.#caption.append(replayLabel(this.#world, drawnRumor));
  }

  /** @param {Rumor} event @returns {Reach} */
  #reach(event) {
    const infections = [...(this.#world.moment.infections.get(event.id)?.values() ?? [])];
    const { first, deliveryMs } = deliveries(this.#world.moment, event);
    return {
      got: infections.length,
      of: Math.max(infections.length, event.addressed),
      all: watchesAll(this.#world),
      hops: infections.reduce((max, { hop }) => Math.max(max, hop), 0),
      sending: infections.filter(({ state }) => state === "infective").length,
      deliveryMs,
      forwardingMs: infections.reduce((latest, { removed_ms }) => Math.max(latest, removed_ms ?? first), first) - first,
    };
  }

  /** @param {Rumor} event @param {Reach} reach @param {boolean} selected */
  #row(event, reach, selected) {
    const time = clockTime(event.at_ms);
    const facts = reach.all
      ? [`sent at ${time}`, `reached ${reach.got} of ${reach.of} in ${duration(reach.deliveryMs)}`]
      : [`received at ${time}`];
    const select = h(
      "button",
      {
        type: "button",
        class: "event",
        "data-event": event.id,
        "aria-pressed": String(selected),
        click: () => this.#world.chooseEvent(event.id),
      },
      h("span", { class: "name" }, event.name, payload(event)),
      ...facts.map((fact) => h("span", { class: "facts" }, fact)),
    );
    const replay = h(
      "button",
      {
        type: "button",
        class: "quiet",
        title: "Replay in slow motion",
        "aria-label": `Replay ${event.name} in slow motion`,
        click: () => this.#replay(event),
      },
      "↺ Replay",
    );
    return h("li", { class: selected ? "chosen" : null }, select, selected ? replay : null);
  }

  /** @param {Rumor} event */
  #replay(event) {
    replay(this.#world, event);
    location.hash = "#cluster";
  }
}

/** Returns the time of an event's first delivery, and the time from then to its latest. @param {Moment} moment @param {Rumor} event */
function deliveries({ infections }, event) {
  const times = [event, ...(infections.get(event.id)?.values() ?? [])].map(({ at_ms }) => at_ms);
  const first = Math.min(...times);
  return { first, deliveryMs: Math.max(...times) - first };
}

/** Replays an event's deliveries in slow motion. @param {World} world @param {Rumor} event */
export function replay(world, event) {
  const { first, deliveryMs } = deliveries(world.latest, event);
  const speed = Math.min(MAX_REPLAY_SPEED, Math.max(deliveryMs, 0.1) / REPLAY_MS);
  const margin = REPLAY_MARGIN * REPLAY_MS * speed;
  world.clock.look(first - margin, speed, first + deliveryMs + GROWTH_MS * speed + 2 * margin);
  world.showEvent(event.id);
}

/** @param {World} world @param {Rumor} event */
function replayLabel(world, event) {
  const { speed } = world.clock;
  const pace = speed > 0 ? `${Math.round(1 / speed)}× slower` : "paused";
  const real = watchesAll(world) ? h("span", {}, `It really took ${duration(deliveries(world.latest, event).deliveryMs)}.`) : null;
  return h("p", { class: "replay" }, h("b", {}, `Replay, ${pace}.`), " ", real);
}

/**
 * Returns the running nodes. The demo knows them, even in a partition. An agent excludes the members that are dead or have left.
 * @param {World} world
 */
const running = (world) =>
  [...world.moment.nodes.values()].filter(
    ({ name, runs, watched }) => (world.demo && watched ? runs !== "stopped" : !["dead", "left"].includes(world.seen(name).shown)),
  );

/**
 * Returns the number of nodes whose deliveries the page can observe: those that are running and watched.
 * @param {World} world
 */
export const addressed = (world) => running(world).filter(({ watched }) => watched).length;

/**
 * Returns whether all running nodes are watched, as in the demo. An agent watches only itself.
 * @param {World} world
 */
export const watchesAll = (world) => running(world).every(({ watched }) => watched);

/**
 * Describes how an event spread, in short phrases.
 * @param {Reach} reach
 */
export function spread({ got, of, all, hops, deliveryMs, forwardingMs, sending }) {
  if (got === 0) return ["about to be sent"];
  if (!all) return [`received after ${count(hops, "hop")}`, sending ? "still forwarding" : "no longer forwarding"];
  return [
    `${got} of ${of} nodes in ${count(hops, "hop")}`,
    `last delivery after ${duration(deliveryMs)}`,
    sending ? `${sending} still forwarding` : `forwarding ended after ${duration(forwardingMs)}`,
  ];
}

/** @param {Rumor} event */
const payload = (event) => (event.payload ? h("span", { class: "payload" }, event.payload) : null);

/** Returns the lines of the event box. @param {Rumor} event @param {Reach} reach */
function eventBox(event, reach) {
  const facts = [`from ${event.from}`, ...spread(reach)];
  return [h("p", {}, h("strong", {}, h("span", {}, event.name), payload(event))), ...facts.map((fact) => h("p", { class: "facts" }, fact))];
}
