// Who is whose neighbour, where nodes know their neighbours alone.

import { ink } from "./ink.js";

/** @import {Layout} from "./layout.js" */
/** @import {World} from "./world.js" */

/**
 * @param {CanvasRenderingContext2D} context
 * @param {World} world
 * @param {Layout} layout
 */
export function drawLinks(context, { moment: { views }, drawnStory, drawnRumor }, { spots }) {
  const old = drawnStory?.old_links && new Set(drawnStory.old_links.map(String));
  for (const [observer, row] of views) {
    for (const [target, { status }] of row) {
      const [a, b] = [spots.get(observer), spots.get(target)];
      // Of two that know each other the first draws it.
      const drawn = target < observer && views.get(target)?.get(observer)?.status === "alive";
      if (!a || !b || status !== "alive" || drawn) continue;
      const isNew = old && !old.has(String([observer, target]));
      context.strokeStyle = ink(isNew ? "swim" : drawnRumor ? "line" : "other");
      context.lineWidth = isNew ? 2 : 0.8;
      context.beginPath();
      context.moveTo(a.x, a.y);
      context.lineTo(b.x, b.y);
      context.stroke();
    }
  }
}
