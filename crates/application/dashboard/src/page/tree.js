// Draws the infection tree of an event: an animated arrow to each node from the peer that sent it the event.

import { ink } from "./ink.js";

/** @import {Ink} from "./ink.js" */
/** @import {Layout} from "./layout.js" */
/** @import {Infection} from "./types.js" */

/** The duration of a branch's animation. The message itself is much faster. */
export const GROWTH_MS = 420;
const MAX_HOP_COLOUR = 4;

/**
 * Returns when a branch's animation starts: at the delivery, but not before the previous hop's animation has ended. The
 * tree thus grows hop by hop even if all deliveries took one millisecond.
 * @param {Infection} infection
 * @param {number} start The start of the event.
 * @param {number} growth The duration of a branch's animation, in displayed time.
 */
function branchStart({ at_ms, hop }, start, growth) {
  return Math.max(at_ms, start + (hop - 1) * growth);
}

/**
 * Returns whether the animation has reached this node.
 * @param {Infection} infection
 * @param {number} start
 * @param {number} at The displayed time.
 * @param {number} growth
 */
export function arrived(infection, start, at, growth) {
  return at >= (infection.via ? branchStart(infection, start, growth) + growth : infection.at_ms);
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Iterable<Infection>} infections
 * @param {Layout} layout
 * @param {number} start
 * @param {number} at
 * @param {number} growth
 */
export function drawTree(context, infections, layout, start, at, growth) {
  context.lineCap = "round";
  for (const infection of infections) {
    const { node, via, hop } = infection;
    const begin = branchStart(infection, start, growth);
    const [a, b] = [via ? layout.spots.get(via) : undefined, layout.spots.get(node)];
    if (!a || !b || at < begin) continue;
    const progress = Math.min(1, (at - begin) / growth);
    context.strokeStyle = context.fillStyle = ink(/** @type {Ink} */ (`hop-${Math.min(hop, MAX_HOP_COLOUR)}`));
    context.lineWidth = Math.max(1.4, 3.4 - 0.55 * hop);
    context.globalAlpha = 0.92;
    drawArrow(context, layout, { from: a, to: b, progress });
  }
  context.globalAlpha = 1;
}

/**
 * Draws an arrow between two nodes. It curves towards the centre, so that one between adjacent nodes is visible too.
 * @param {CanvasRenderingContext2D} context
 * @param {Layout} layout
 * @param {{from: Point, to: Point, progress: number}} arrow
 */
export function drawArrow(context, { middle, radius }, { from: a, to: b, progress }) {
  const midpoint = { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 };
  const bend = Math.min(0.45, Math.hypot(a.x - b.x, a.y - b.y) / 450 + 0.06);
  const c = { x: midpoint.x + (middle.x - midpoint.x) * bend, y: midpoint.y + (middle.y - midpoint.y) * bend };
  const [root, tip] = trimEnds(a, b, c, radius * 1.75);
  const branch = partialCurve(root, c, tip, progress);
  context.beginPath();
  context.moveTo(root.x, root.y);
  context.quadraticCurveTo(branch.c.x, branch.c.y, branch.end.x, branch.end.y);
  context.stroke();
  drawArrowhead(context, branch.c, branch.end, Math.max(5.5, radius * 0.75));
}

/** @typedef {{x: number, y: number}} Point */

/**
 * Moves both ends of a curve towards its control point `c`, so that they lie on the rims of the nodes.
 * @param {Point} a @param {Point} b @param {Point} c @param {number} rim
 */
function trimEnds(a, b, c, rim) {
  const toward = (/** @type {Point} */ p) => {
    const length = Math.hypot(c.x - p.x, c.y - p.y) || 1;
    return { x: p.x + ((c.x - p.x) * rim) / length, y: p.y + ((c.y - p.y) * rim) / length };
  };
  return [toward(a), toward(b)];
}

/**
 * Returns the control point and the end of a quadratic curve's part up to `t`, by de Casteljau's algorithm.
 * @param {Point} a @param {Point} c @param {Point} b @param {number} t
 */
function partialCurve(a, c, b, t) {
  const lerp = (/** @type {Point} */ p, /** @type {Point} */ q) => ({ x: p.x + (q.x - p.x) * t, y: p.y + (q.y - p.y) * t });
  const first = lerp(a, c);
  return { c: first, end: lerp(first, lerp(c, b)) };
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Point} from @param {Point} tip @param {number} size
 */
function drawArrowhead(context, from, tip, size) {
  const angle = Math.atan2(tip.y - from.y, tip.x - from.x);
  context.beginPath();
  context.moveTo(tip.x, tip.y);
  for (const side of [-0.42, 0.42]) context.lineTo(tip.x - size * Math.cos(angle + side), tip.y - size * Math.sin(angle + side));
  context.fill();
}
