// The member counts in the header, and the label of a replayed moment.

import { byId, say } from "./dom.js";
import { clockTime, count } from "./words.js";

/** @import {World} from "./world.js" */

/** @param {World} world */
export function summed(world) {
  if (!world.known) return world.connection === "lost" ? "no server" : "connecting";
  const counts = { alive: 0, suspect: 0, dead: 0, left: 0, unknown: 0 };
  for (const name of world.moment.nodes.keys()) counts[world.drawnAs(name).shown] += 1;
  if (world.demo && counts.unknown === world.moment.nodes.size) return `${count(counts.unknown, "node")} · not joined yet`;
  const others = /** @type {const} */ (["suspect", "dead", "left", "unknown"]).filter((status) => counts[status] > 0);
  const rest = others.map((status) => `${counts[status]} ${status}`);
  const { sides, isHealed } = world.moment.partition;
  if (sides.length > 0 && !isHealed) rest.push(`split into ${sides.length} groups`);
  if (world.moment.loss > 0) rest.push(`${world.moment.loss} % packet loss`);
  return [count(world.moment.nodes.size, "node"), `${counts.alive} alive`, ...rest].join(" · ");
}

/** @param {World} world */
export function bannered(world) {
  byId("past").hidden = world.clock.live;
  say(byId("past"), world.clock.live ? "" : describeReplay(world));
}

/**
 * Describes the displayed time. Events have timestamps, but membership is unknown for times before the page was opened.
 * @param {World} world
 */
function describeReplay({ clock, isRecorded, recordedFrom, moment }) {
  const [at, from] = [clockTime(clock.shown), clockTime(recordedFrom)];
  if (moment.isStale) return `${at} was not recorded`;
  return isRecorded ? `state as of ${at}` : `events as of ${at}, members as of ${from}`;
}
