// Who is whose neighbour, where nodes know their neighbours alone.

import { ink } from "./ink.js";

/** @import {Layout} from "./layout.js" */
/** @import {Moment} from "./moment.js" */

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Moment} moment
 * @param {Layout} layout
 */
export function drawLinks(context, { views }, { spots }) {
  context.strokeStyle = ink("line");
  context.lineWidth = 1;
  context.beginPath();
  for (const [observer, row] of views) {
    for (const [target, { status }] of row) {
      const [a, b] = [spots.get(observer), spots.get(target)];
      // Of two that know each other the first draws it.
      const drawn = target < observer && views.get(target)?.get(observer)?.status === "alive";
      if (!a || !b || status !== "alive" || drawn) continue;
      context.moveTo(a.x, a.y);
      context.lineTo(b.x, b.y);
    }
  }
  context.stroke();
}
