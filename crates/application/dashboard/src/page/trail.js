// Shows what a scene of the demo did to its nodes: a callout with the milestones, arrows, and a note beside each node.

import { byId, h, s } from "./dom.js";
import { ink } from "./ink.js";
import { symbol } from "./symbols.js";
import { drawArrow } from "./tree.js";
import { count } from "./words.js";

/** @import {Layout} from "./layout.js" */
/** @import {Node, Story} from "./types.js" */
/** @import {World} from "./world.js" */

/** Half the width of the callout's tail at its base, in pixels. */
const TAIL_WIDTH = 16;

export class Trail {
  #callout = byId("trail");
  #rendered = "";
  /** The callout's tail, and a spotlight on each subject. */
  element = s("g", { class: "subjects", "aria-hidden": "true" });

  /** @param {Story | null} story @param {Layout} layout */
  update(story, { spots, middle, radius }) {
    const { subjects = [], trail = [] } = story?.trail.length ? story : {};
    const places = subjects.flatMap((name) => spots.get(name) ?? []);
    const rendered = JSON.stringify([trail, places]);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    this.#callout.hidden = trail.length === 0;
    this.#callout.replaceChildren(h("ol", {}, ...trail.map((milestone) => h("li", {}, symbol(milestone.symbol), milestone.text))));
    this.element.replaceChildren(...places.map(({ x, y }) => s("circle", { cx: x, cy: y, r: radius * 1.75 })));
    if (places.length !== 1) return;
    const { x, y, angle } = places[0];
    const base = [TAIL_WIDTH, -TAIL_WIDTH].map((side) => `${middle.x - side * Math.sin(angle)},${middle.y + side * Math.cos(angle)}`);
    this.#callout.prepend(h("strong", {}, subjects[0]));
    this.element.prepend(s("polygon", { points: `${x},${y} ${base.join(" ")}` }));
  }
}

/** Returns whether the arrows mean joining, rather than suspicion. @param {Story} story */
export const isJoining = ({ step }) => step === "join";

/** @param {CanvasRenderingContext2D} context @param {Story} story @param {Layout} layout */
export function drawArrows(context, story, layout) {
  const to = layout.spots.get(story.subjects[0]);
  context.strokeStyle = context.fillStyle = ink(isJoining(story) ? "swim" : "suspect");
  context.lineWidth = isJoining(story) ? 1 : 2;
  for (const from of story.arrows.map((name) => layout.spots.get(name))) {
    if (from && to) drawArrow(context, layout, { from, to, progress: 1 });
  }
}

/** Returns the text beside a node that gives its part in the scene. @param {World} world @param {Node} node */
export function noteAt({ drawnStory: story, moment }, { name, runs }) {
  if (!story || story.preparation) return "";
  if (["start", "join", "meet"].includes(story.step)) {
    const peers = [...(moment.views.get(name) ?? [])].filter(([peer, { status }]) => peer !== name && status === "alive");
    return count(peers.length, "peer");
  }
  if (story.old_links && story.subjects.includes(name)) return runs === "stopped" ? "killed" : "restarted";
  return "";
}
