// The packets of a run. Both the shape and the colour show a packet's kind, on the stage and in the legend.

import { s } from "../page/dom.js";
import { ink } from "../page/ink.js";
import { stroke } from "./marks.js";
import { CYCLE, STRIDE } from "./snapshot.js";

/** @import {Ink} from "../page/ink.js" */
/** @import {Positions} from "./layout.js" */
/** @import {Trace} from "./trace.js" */

/** @typedef {"update" | "request" | "digest" | "ping" | "ping_request" | "syn" | "ack" | "ack2" | "nak" | "other"} Kind */
/** @typedef {{kind: Kind, from: number, to: number, progress: number}} Flight */

const DIAMOND = "M0-5L5 0 0 5-5 0Z";
const QUESTION_MARK = "M-3-3C-3-7 3-7 3-3 3-1 0-1 0 1.5M0 5V5.2";
const LIST = "M-4-4H4M-4 0H4M-4 4H4";
/**
 * The kinds, in the order of the legend. A closed path is filled. Kinds that share a shape never occur in the same run.
 * @type {Record<Kind, {label: string, color: Ink, path: string}>}
 */
export const KINDS = {
  update: { label: "update", color: "suspect", path: DIAMOND },
  ping: { label: "ping", color: "state", path: "M-4 0H4M0-4V4" },
  syn: { label: "SYN", color: "state", path: LIST },
  ack: { label: "ACK", color: "alive", path: "M-5 0L-2 4 5-4" },
  ack2: { label: "ACK2", color: "suspect", path: DIAMOND },
  request: { label: "request", color: "ink", path: QUESTION_MARK },
  ping_request: { label: "request to ping", color: "ink", path: QUESTION_MARK },
  nak: { label: "NAK", color: "dead", path: "M0-5L5 4H-5Z" },
  digest: { label: "digest", color: "state", path: LIST },
  other: { label: "packet", color: "other", path: "M-1-1H1V1H-1Z" },
};
export const KIND_NAMES = /** @type {Kind[]} */ (Object.keys(KINDS));

/** The maximum number of packets painted in a frame. */
const MAX_PACKETS = 4_000;
/** In a larger cluster, packets are dots, because shapes would hide the nodes. */
const MAX_NODES_WITH_SHAPES = 1_000;
/** In a larger cluster, a packet's trail does not reach back to its sender. */
const MAX_NODES_WITH_FULL_TRAILS = 50;
/** The length of a shortened trail, in pixels. */
const SHORT_TRAIL = 22;

/** @param {Kind} kind */
export function packetIcon(kind) {
  const { color, path } = KINDS[kind];
  const shape = s("path", { d: path, fill: path.endsWith("Z") ? "currentColor" : "none" });
  const icon = s("svg", { class: "packet", viewBox: "-7 -7 14 14", "aria-hidden": "true" }, shape);
  icon.style.color = `var(--${color})`;
  return icon;
}

/** Returns the packets in flight. One that is lost disappears halfway. @param {Trace} trace @param {number} now */
export function inFlight({ cycles, maxLatency }, now) {
  /** @type {Flight[]} */
  const flights = [];
  for (const { packets, kinds } of cycles.slice(Math.max(0, Math.floor((now - maxLatency) / CYCLE)))) {
    if (packets[0] > now) break;
    for (let i = 0; packets[i] < now && flights.length < MAX_PACKETS; i += STRIDE) {
      const isLost = packets[i + 1] < 0;
      const progress = (now - packets[i]) / (isLost ? maxLatency : packets[i + 1] - packets[i]);
      if (progress > (isLost ? 0.5 : 1)) continue;
      flights.push({ kind: kinds[i / STRIDE], from: packets[i + 2], to: packets[i + 3], progress });
    }
  }
  return flights;
}

/**
 * Paints packets, each with a trail that points back to its sender.
 * @param {CanvasRenderingContext2D} context @param {Flight[]} flights @param {Positions} positions
 */
export function paintPackets(context, flights, { x, y, radius }) {
  for (const [kind, group] of Map.groupBy(flights, ({ kind }) => kind)) {
    const { color, path } = KINDS[kind];
    const points = group.map(({ from, to, progress }) => {
      const dx = (x[to] - x[from]) * progress;
      const dy = (y[to] - y[from]) * progress;
      return { left: x[from] + dx, top: y[from] + dy, dx, dy };
    });
    context.fillStyle = context.strokeStyle = ink(color);
    if (x.length > MAX_NODES_WITH_SHAPES) {
      for (const { left, top } of points) context.fillRect(left - 1, top - 1, 2, 2);
      continue;
    }
    const scale = Math.min(1.3, Math.max(0.55, radius / 6.5));
    stroke(context, { color, width: 1, alpha: 0.35 }, () => {
      for (const { left, top, dx, dy } of points) {
        const share = x.length > MAX_NODES_WITH_FULL_TRAILS ? Math.min(1, (scale * SHORT_TRAIL) / Math.hypot(dx, dy)) : 1;
        context.moveTo(left, top);
        context.lineTo(left - dx * share, top - dy * share);
      }
    });
    const shape = new Path2D(path);
    const shapes = new Path2D();
    for (const { left, top } of points) shapes.addPath(shape, { a: scale, d: scale, e: left, f: top });
    context.save();
    context.lineCap = context.lineJoin = "round";
    context.lineWidth = 2 * scale;
    context.stroke(shapes);
    if (path.endsWith("Z")) context.fill(shapes);
    context.restore();
  }
}
