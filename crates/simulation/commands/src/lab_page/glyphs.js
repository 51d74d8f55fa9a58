// Paints nodes. Both the colour and the shape show the state: a ring, a large disc, a small square or a cross.

import { ink } from "../page/ink.js";
import { CRASHED, INFECTIVE, REMOVED, SUSCEPTIBLE } from "./snapshot.js";

/** @import {Ink} from "../page/ink.js" */
/** @import {Positions} from "./layout.js" */

/** The colour of each state. @type {Ink[]} */
const INKS = ["left", "event", "swim", "dead"];
/** Below this radius, discs are painted as squares, which look the same and take a third of the time. */
const MIN_ROUND_RADIUS = 2.5;

/**
 * Paints some nodes, with one path for each state.
 * @param {CanvasRenderingContext2D} context
 * @param {Uint8Array} states
 * @param {Iterable<number>} nodes
 * @param {Positions} positions
 */
export function paintNodes(context, states, nodes, { x, y, radius }) {
  const byState = INKS.map(() => /** @type {number[]} */ ([]));
  for (const node of nodes) byState[states[node]].push(node);
  byState.forEach((group, state) => {
    context.beginPath();
    for (const node of group) addGlyph(context, state, x[node], y[node], radius);
    context.fillStyle = context.strokeStyle = ink(INKS[state]);
    context.lineWidth = state === CRASHED ? Math.max(0.8, radius * 0.28) : Math.max(1, radius * 0.16);
    if (state === CRASHED || (state === SUSCEPTIBLE && radius >= MIN_ROUND_RADIUS)) context.stroke();
    else context.fill();
  });
}

/**
 * Erases some nodes and paints them again. Nodes must not overlap.
 * @param {CanvasRenderingContext2D} context @param {Uint8Array} states @param {number[]} nodes @param {Positions} positions
 */
export function repaintNodes(context, states, nodes, positions) {
  const reach = positions.radius * 1.2;
  for (const node of nodes) context.clearRect(positions.x[node] - reach, positions.y[node] - reach, 2 * reach, 2 * reach);
  paintNodes(context, states, new Set(nodes), positions);
}

/** @param {CanvasRenderingContext2D} context @param {number} state @param {number} x @param {number} y @param {number} radius */
function addGlyph(context, state, x, y, radius) {
  const size = radius * (state === INFECTIVE ? 1.1 : 0.7);
  if (state === CRASHED) {
    context.moveTo(x - size, y - size);
    context.lineTo(x + size, y + size);
    context.moveTo(x + size, y - size);
    context.lineTo(x - size, y + size);
  } else if (state === REMOVED || radius < MIN_ROUND_RADIUS) {
    const half = state === SUSCEPTIBLE ? size * 0.8 : size;
    context.rect(x - half, y - half, 2 * half, 2 * half);
  } else {
    context.moveTo(x + size, y);
    context.arc(x, y, size, 0, 2 * Math.PI);
  }
}
