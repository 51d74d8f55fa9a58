// Draws the sides of a partition: each side's values of the written key, its view of the others, and the gap between them.

import { s } from "./dom.js";
import { distinguish } from "./words.js";
import { copyAt, shownValues } from "./write.js";

/** @import {Group, Layout} from "./layout.js" */
/** @import {World} from "./world.js" */

/** A smaller ring has no room for text, in pixels. */
const MIN_LABELLED_RADIUS = 70;
/** How far the nodes extend beyond their ring, in pixels. */
const RIM = 18;
const LINE_HEIGHT = 22;
/** The radius that a ring needs for each character of a value in its centre, in pixels. */
const RADIUS_PER_CHARACTER = 8;

/** @param {World} world @param {Layout} layout */
export function drawSides(world, { groups }) {
  const gaps = groups.length === 2 ? [gap(groups[0], groups[1], world.moment.partition.isHealed)] : [];
  return [...groups.map((group, i) => side(world, group, i)), ...gaps];
}

/** @param {World} world @param {Group} group @param {number} index */
function side(world, { x, y, radius }, index) {
  const { partition, story, write } = world.moment;
  const names = partition.sides[index];
  const copies = new Map(names.flatMap((name) => copyAt(world, name) ?? []).map(({ value, isCurrent }) => [value, isCurrent]));
  const label = (/** @type {string} */ value) => distinguish(value, shownValues(world), Math.floor(radius / RADIUS_PER_CHARACTER));
  const lines = [...copies].map(([value, isCurrent]) => ({ text: label(value), kind: `value ${isCurrent ? "written" : "older"}` }));
  const isOfScene = JSON.stringify(write?.written) === JSON.stringify(story?.written);
  const replaced = index === 0 && isOfScene && story?.replaced;
  if (replaced && copies.size > 0 && !copies.has(replaced)) lines.unshift({ text: replaced, kind: "value older replaced" });
  lines.push(...describe(world, names).map((text) => ({ text, kind: "" })));
  const top = y + 5 - (LINE_HEIGHT * (lines.length - 1)) / 2;
  const texts = lines.map(({ text, kind }, i) => s("text", { x, y: top + i * LINE_HEIGHT, class: kind }, text));
  return s("g", { "data-side": index }, s("circle", { cx: x, cy: y, r: radius }), ...(radius < MIN_LABELLED_RADIUS ? [] : texts));
}

/** Counts a side's running nodes, and the nodes that are dead in most of their views. @param {World} world @param {string[]} names */
function describe({ moment, names: all }, names) {
  const views = names.flatMap((name) => moment.views.get(name) ?? []);
  const running = `${views.length} running`;
  if (moment.partial || views.length === 0) return [running];
  const dead = all.filter((name) => 2 * views.filter((view) => view.get(name)?.status === "dead").length > views.length);
  return [running, `${views.length === 1 ? "sees" : "see"} ${dead.length || "none"} as dead`];
}

/** Returns a crack between two sides or, once it has healed, links across it. @param {Group} a @param {Group} b @param {boolean} isHealed */
function gap(a, b, isHealed) {
  const isStacked = a.x === b.x;
  const reach = Math.hypot(b.x - a.x, b.y - a.y) / 2 - a.radius - RIM;
  const crack = `M${Array.from({ length: 17 }, (_, i) => `${i % 2 ? 6 : -6} ${((i - 8) * a.radius) / 6}`).join("L")}`;
  const links = [-0.26, 0.26].map((share) => `M${-reach} ${share * a.radius}H${reach}m-7-5l7 5l-7 5M${7 - reach} ${share * a.radius - 5}l-7 5l7 5`);
  return s(
    "g",
    { class: `gap ${isHealed ? "alive" : "dead"}`, transform: `translate(${(a.x + b.x) / 2} ${(a.y + b.y) / 2})` },
    s("path", { d: isHealed ? links.join("") : crack, transform: isStacked ? "rotate(90)" : null }),
    s("text", { y: isStacked ? 5 : -a.radius * (isHealed ? 1 : 1.45) }, isHealed ? "reconnected" : "network cut"),
  );
}
