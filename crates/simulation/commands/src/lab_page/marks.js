// Paints everything on the stage other than nodes and packets: edges, arrows, labels and the partition.

import { ink } from "../page/ink.js";
import { LABEL_MARGIN, MAX_VALUE } from "./layout.js";

/** @import {Ink} from "../page/ink.js" */
/** @import {Pairs} from "./graph.js" */
/** @import {Positions} from "./layout.js" */

/** @typedef {{color: Ink, width: number, alpha?: number, dash?: number[]}} Pen */

const FONT = "12px system-ui, sans-serif";

/**
 * Strokes the path that `build` adds to the context.
 * @param {CanvasRenderingContext2D} context @param {Pen} pen @param {() => void} build
 */
export function stroke(context, { color, width, alpha = 1, dash = [] }, build) {
  context.save();
  [context.strokeStyle, context.lineWidth, context.globalAlpha] = [ink(color), width, alpha];
  context.setLineDash(dash);
  context.beginPath();
  build();
  context.stroke();
  context.restore();
}

/**
 * Paints lines between pairs of nodes. They end at the edge of each node.
 * @param {CanvasRenderingContext2D} context @param {Pairs} pairs @param {Positions} positions
 * @param {Pen & {head?: number}} pen `head` is the length of an arrowhead at the second node.
 */
export function paintLines(context, pairs, { x, y, radius }, pen) {
  stroke(context, pen, () => {
    for (const [from, to] of pairs) {
      const length = Math.hypot(x[to] - x[from], y[to] - y[from]);
      if (length === 0) continue;
      const [dx, dy, gap] = [(x[to] - x[from]) / length, (y[to] - y[from]) / length, Math.min(radius * 1.1, length / 3)];
      const [tipX, tipY, head] = [x[to] - dx * gap, y[to] - dy * gap, Math.min(pen.head ?? 0, length / 3)];
      context.moveTo(x[from] + dx * gap, y[from] + dy * gap);
      context.lineTo(tipX, tipY);
      if (head === 0) continue;
      context.moveTo(tipX - head * (dx + dy / 2), tipY - head * (dy - dx / 2));
      context.lineTo(tipX, tipY);
      context.lineTo(tipX - head * (dx - dy / 2), tipY - head * (dy + dx / 2));
    }
  });
}

/** @param {CanvasRenderingContext2D} context @param {number} x @param {number} height */
export function paintPartition(context, x, height) {
  stroke(context, { color: "dead", width: 2, dash: [7, 5] }, () => {
    context.moveTo(x, 2);
    context.lineTo(x, height - 2);
  });
}

/**
 * Paints each node's name on its side that faces away from the centre.
 * @param {CanvasRenderingContext2D} context
 * @param {string[]} names
 * @param {Positions} positions
 * @param {number} width
 * @param {number} height
 */
export function paintNames(context, names, { x, y, radius }, width, height) {
  [context.font, context.fillStyle, context.textAlign, context.textBaseline] = [FONT, ink("ink"), "center", "middle"];
  names.forEach((name, node) => {
    const angle = Math.atan2(y[node] - height / 2, x[node] - width / 2);
    const half = Math.min(context.measureText(name).width, 2 * LABEL_MARGIN + 20) / 2;
    const centre = Math.min(width - half, Math.max(half, x[node] + (radius + 6 + half) * Math.cos(angle)));
    context.fillText(name, centre, y[node] + (radius + 12) * Math.sin(angle), 2 * half);
  });
}

/**
 * Paints the axis of the estimates, and the true average as a dashed line.
 * @param {CanvasRenderingContext2D} context @param {(estimate: number) => number} y @param {number} average @param {number} width
 */
export function paintEstimateAxis(context, y, average, width) {
  const rule = (/** @type {number} */ value) => {
    context.moveTo(LABEL_MARGIN + 4, y(value));
    context.lineTo(width, y(value));
  };
  const ticks = [0, 1, 2, 3, 4, 5].map((fifths) => (MAX_VALUE * fifths) / 5);
  stroke(context, { color: "line", width: 1 }, () => ticks.forEach(rule));
  stroke(context, { color: "ink", width: 1, dash: [5, 4] }, () => rule(average));
  [context.font, context.fillStyle, context.textAlign, context.textBaseline] = [FONT, ink("soft"), "right", "middle"];
  for (const tick of ticks) context.fillText(String(tick), LABEL_MARGIN - 2, y(tick));
  paintLabel(context, "one dot per node, at its estimate", { x: width / 2, y: y(MAX_VALUE), color: "soft" });
}

/**
 * Paints a centred text on a background that hides the lines behind it.
 * @param {CanvasRenderingContext2D} context @param {string} text @param {{x: number, y: number, color: Ink}} style
 */
export function paintLabel(context, text, { x, y, color }) {
  Object.assign(context, { font: FONT, fillStyle: ink("paper"), textAlign: "center", textBaseline: "middle" });
  const half = context.measureText(text).width / 2 + 3;
  const centre = Math.max(half, Math.min(context.canvas.clientWidth - half, x));
  context.fillRect(centre - half, y - 8, 2 * half, 16);
  context.fillStyle = ink(color);
  context.fillText(text, centre, y);
}
