// The member counts in the header, and the label of a replayed moment.

import { byId, say } from "./dom.js";
import { clockTime, count } from "./words.js";

/** @import {World} from "./world.js" */

/** @param {World} world */
export function summed(world) {
  if (!world.known) return world.connection === "lost" ? "no server" : "connecting";
  const by = { alive: 0, suspect: 0, dead: 0, left: 0, unknown: 0 };
  for (const name of world.moment.nodes.keys()) by[world.seen(name).shown] += 1;
  const others = /** @type {const} */ (["suspect", "dead", "left", "unknown"]).filter((status) => by[status] > 0);
  return [count(world.moment.nodes.size, "node"), `${by.alive} alive`, ...others.map((status) => `${by[status]} ${status}`)].join(
    " · ",
  );
}

/** @param {World} world */
export function bannered(world) {
  byId("past").hidden = world.clock.live;
  say(byId("past"), world.clock.live ? "" : shownPast(world));
}

/**
 * Events say when they came, members do not: of those nothing is known from before this page was opened.
 * @param {World} world
 */
function shownPast({ clock, history }) {
  const [at, from] = [clockTime(clock.shown), clockTime(history.start)];
  return clock.shown < history.start ? `events as of ${at}, members as of ${from}` : `state as of ${at}`;
}
