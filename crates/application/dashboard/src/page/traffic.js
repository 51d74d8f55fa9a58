// Draws packets in flight as dots, whose colour and shape indicate their kind.

import { after } from "./history.js";
import { ink } from "./ink.js";

/** @import {Layout} from "./layout.js" */
/** @import {Packet} from "./types.js" */
/** @import {World} from "./world.js" */

/** The duration of a dot's animation. The packet itself takes less than a millisecond on loopback. */
export const FLIGHT_MS = 650;
/** The maximum number of dots at a time. More would obscure the nodes. */
const MAX_DOTS = 240;

/** @typedef {"event" | "state" | "swim" | "other"} Kind */

/** Messages that are piggybacked on any packet with free space, and so do not indicate its kind. */
const PIGGYBACKED = /\.(digest|sum)$/;

/**
 * Classifies a packet by the rarest protocol among its messages.
 * @param {Packet} packet
 * @returns {Kind}
 */
export function kind({ messages }) {
  const parts = new Set(messages.filter((message) => !PIGGYBACKED.test(message)).map((message) => message.split(".")[0]));
  if (parts.has("event") || parts.has("events")) return "event";
  if (parts.has("state")) return "state";
  return parts.has("swim") || parts.has("hyparview") ? "swim" : "other";
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {World} world
 * @param {Layout} layout
 * @param {number} flight The duration of a dot's animation, in displayed time.
 */
export function drawPackets(context, { history: { packets }, clock: { shown: at }, moment }, layout, flight) {
  const sides = moment.partition.isHealed ? [] : moment.partition.sides;
  const [from, to] = [after(packets, at - flight), after(packets, at)];
  for (let i = Math.max(from, to - MAX_DOTS); i < to; i++) {
    const packet = packets[i];
    const [a, b] = [layout.spots.get(packet.from), layout.spots.get(packet.to)];
    // Packets are sampled at the sender, including those that a partition drops.
    if (!a || !b || sides.some((side) => side.includes(packet.from) !== side.includes(packet.to))) continue;
    const progress = (at - packet.at_ms) / flight;
    const eased = progress * progress * (3 - 2 * progress);
    context.globalAlpha = Math.min(1, 8 * progress, 5 * (1 - progress)) * 0.9;
    const packetKind = kind(packet);
    context.fillStyle = ink(packetKind);
    context.beginPath();
    traceDot(context, packetKind, a.x + (b.x - a.x) * eased, a.y + (b.y - a.y) * eased);
    context.fill();
  }
  context.globalAlpha = 1;
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Kind} packetKind
 * @param {number} x
 * @param {number} y
 */
function traceDot(context, packetKind, x, y) {
  if (packetKind === "state") context.rect(x - 2.7, y - 2.7, 5.4, 5.4);
  else if (packetKind === "event") {
    context.moveTo(x, y - 4.6);
    context.lineTo(x + 4.6, y);
    context.lineTo(x, y + 4.6);
    context.lineTo(x - 4.6, y);
  } else context.arc(x, y, packetKind === "swim" ? 2.5 : 1.8, 0, 2 * Math.PI);
}
