// The cluster view: the nodes, their status among their peers, packets in flight and an event's infection tree.

import { has, isTrue, truth } from "./averages.js";
import { byId, h, s, set } from "./dom.js";
import { Glyph } from "./glyph.js";
import { sharpen } from "./ink.js";
import { groupByZone, layout } from "./layout.js";
import { drawLinks } from "./links.js";
import { drawSides } from "./sides.js";
import { drawPackets, FLIGHT_MS } from "./traffic.js";
import { drawArrows, noteAt, Trail } from "./trail.js";
import { arrived, drawTree, GROWTH_MS } from "./tree.js";
import { alike, distinguish } from "./words.js";
import { copyAt, shownValues } from "./write.js";

/** @import {Layout} from "./layout.js" */
/** @import {Layer, World} from "./world.js" */

/** Returns the space for a label beside the outermost ring, in pixels: half a node, a gap and the name. */
const labelWidth = (/** @type {number} */ characters) => 32 + 6.5 * Math.min(characters, 12);
/** The additional space around each of two sides of a partition, in pixels. */
const SIDE_MARGIN = 18;
/** Below this width, in pixels, labels omit the prefix that all names share. */
const NARROW_WIDTH = 480;
/** Returns the number of characters of a written value that fit beside a node, given the width of the view. */
const valueLength = (/** @type {number} */ width) => (width < NARROW_WIDTH ? 2 : 7);
/** The label of each layer's button. @type {[Layer, string][]} */
const LAYERS = [
  ["status", "Status"],
  ["event", "Event path"],
  ["average", "Average load"],
  ["write", "Written key"],
];

const reducedMotion = window.matchMedia("(prefers-reduced-motion: reduce)");

export class Cluster {
  /** @type {World} */
  #world;
  #stage = byId("stage");
  #canvas = /** @type {HTMLCanvasElement} */ (byId("traffic"));
  #svg = byId("nodes");
  #zones = s("g", { class: "zones", "aria-hidden": "true" });
  #sides = s("g", { class: "sides" });
  #trail = new Trail();
  #nodes = s("g", {});
  #numbers = s("g", { class: "numbers", "aria-hidden": "true" });
  #layers = LAYERS.map(([layer, label]) => {
    const button = h("button", { type: "button", class: "quiet", click: () => this.#world.chooseLayer(layer) }, label);
    return { layer, button };
  });
  /** @type {Map<string, Glyph>} */
  #glyphs = new Map();
  /** @type {Layout} */
  #layout = layout([], 1, 1, [], 0);
  #layoutKey = "";
  #byZone = false;
  /** The number of nodes that were drawn as infected in the last frame. */
  #infectedCount = -1;
  #size = { width: 0, height: 0 };

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    this.#svg.append(this.#zones, this.#sides, this.#trail.element, this.#nodes, this.#numbers);
    byId("layers").append(...this.#layers.map(({ button }) => button));
    new ResizeObserver(([entry]) => {
      this.#size = { width: entry.contentRect.width, height: entry.contentRect.height };
      world.revision += 1;
    }).observe(this.#stage);
    this.#nodes.addEventListener("click", (event) => this.#activate(event, event.shiftKey));
    this.#nodes.addEventListener("keydown", (event) => this.#onKey(event));
    const zones = byId("by-zone");
    zones.addEventListener("click", () => {
      this.#byZone = !this.#byZone;
      set(zones, "aria-pressed", String(this.#byZone));
      world.revision += 1;
    });
  }

  /** Updates the layout and the nodes. The canvas is drawn by `frame`. */
  update() {
    const { moment, names } = this.#world;
    const nodes = names.flatMap((name) => moment.nodes.get(name) ?? []);
    byId("by-zone").hidden = new Set(nodes.map((node) => node.zone)).size < 2;
    byId("layers").hidden = !this.#world.demo;
    for (const { layer, button } of this.#layers) {
      set(button, "aria-pressed", String(this.#world.shows(layer)));
      button.disabled = (layer === "event" && !this.#world.rumor) || (layer === "write" && !moment.write);
      button.hidden = layer === "write" && !this.#world.latest.write;
    }
    const { width, height } = this.#size;
    const { sides } = moment.partition;
    const isDivided = sides.length > 0;
    this.#stage.classList.toggle("divided", isDivided);
    const layoutKey = JSON.stringify([width, height, this.#byZone, names, sides]);
    if (layoutKey !== this.#layoutKey) this.#arrange(nodes);
    this.#layoutKey = layoutKey;
    this.#sides.replaceChildren(...(isDivided ? drawSides(this.#world, this.#layout) : []));
    this.#trail.update(this.#world.drawnStory, this.#layout);
    const [infected, average] = [this.#infected(), truth(this.#world)];
    const values = shownValues(this.#world);
    for (const node of nodes) {
      const { node: selected, picked } = this.#world;
      const glyph = this.#glyphs.get(node.name);
      const gauge = has(this.#world, node.name);
      const labelled = this.#layout.labels || selected === node.name;
      const copy = copyAt(this.#world, node.name);
      // A side shows its values in its centre, which leaves room only for short ones.
      const hasRoom = !isDivided || (copy?.value.length ?? 0) <= valueLength(0);
      glyph?.showNote(labelled && width >= NARROW_WIDTH ? noteAt(this.#world, node) : "");
      glyph?.number(gauge, isTrue(gauge?.average ?? null, average), labelled);
      glyph?.showCopy(copy, copy && labelled && hasRoom ? distinguish(copy.value, values, valueLength(width)) : "");
      glyph?.show(node, this.#world.drawnAs(node.name), infected.get(node.name), {
        selected: selected === node.name,
        picked: picked.has(node.name),
        labelled,
      });
    }
  }

  /** @param {import("./types.js").Node[]} nodes */
  #arrange(nodes) {
    const { width, height } = this.#size;
    const prefixLength = width < NARROW_WIDTH ? alike(nodes.map((node) => node.name)) : 0;
    const characters = Math.max(0, ...nodes.map((node) => node.name.length - prefixLength));
    /** @type {[string, typeof nodes][]} */
    const sides = this.#world.moment.partition.sides.map((side) => ["", nodes.filter(({ name }) => side.includes(name))]);
    const groups = this.#byZone ? groupByZone(nodes) : sides;
    this.#layout = layout(nodes, width, height, groups, labelWidth(characters) + (sides.length === 2 ? SIDE_MARGIN : 0));
    this.#stage.style.setProperty("--middle", `${this.#layout.middle.x}px`);
    set(this.#svg, "viewBox", `0 0 ${width} ${height}`);
    const zone = (/** @type {Layout["groups"][number]} */ { name, x, y, radius }) => [
      s("circle", { cx: x, cy: y, r: radius + 34 }),
      s("text", { x, y: y + 4, "text-anchor": "middle" }, name),
    ];
    this.#zones.replaceChildren(...(this.#byZone ? this.#layout.groups.flatMap(zone) : []));
    const present = new Set(nodes.map((node) => node.name));
    for (const [name, glyph] of this.#glyphs) {
      if (present.has(name)) continue;
      glyph.element.remove();
      glyph.numbers.remove();
      this.#glyphs.delete(name);
    }
    nodes.forEach((node, i) => {
      const glyph = this.#glyphs.get(node.name) ?? new Glyph(node.name);
      this.#glyphs.set(node.name, glyph);
      this.#numbers.append(glyph.numbers);
      const spot = this.#layout.spots.get(node.name);
      if (spot) glyph.place(spot, this.#layout.radius, node.name.slice(prefixLength));
      // The DOM order is the tab order. Moving an element would drop its focus, so only misplaced ones are moved.
      if (this.#nodes.children[i] !== glyph.element) this.#nodes.insertBefore(glyph.element, this.#nodes.children[i] ?? null);
    });
  }

  /** Returns the infections that the animated tree has reached, by node name. */
  #infected() {
    const { clock, moment, drawnRumor: rumor } = this.#world;
    const infections = [...((rumor && moment.infections.get(rumor.id)) ?? [])];
    return new Map(infections.filter(([, infection]) => rumor && arrived(infection, rumor.at_ms, clock.shown, this.#growth)));
  }

  /** The duration of a branch's animation in displayed time. It is scaled so that it looks the same at any replay speed. */
  get #growth() {
    return reducedMotion.matches ? 1e-9 : GROWTH_MS * this.#speed;
  }

  get #speed() {
    const { clock } = this.#world;
    return clock.live || clock.speed === 0 ? 1 : clock.speed;
  }

  /** Draws the animated parts for the displayed time. */
  frame() {
    const { clock, moment, drawnStory, drawnRumor: rumor } = this.#world;
    const infected = this.#infected().size;
    if (infected !== this.#infectedCount) this.update();
    this.#infectedCount = infected;
    const context = sharpen(this.#canvas, this.#size.width, this.#size.height);
    const at = clock.shown;
    const infections = rumor && moment.infections.get(rumor.id);
    if (moment.partial) drawLinks(context, this.#world, this.#layout);
    if (drawnStory) drawArrows(context, drawnStory, this.#layout);
    if (rumor && infections) drawTree(context, infections.values(), this.#layout, rumor.at_ms, at, this.#growth);
    if (!reducedMotion.matches || !clock.live) drawPackets(context, this.#world, this.#layout, FLIGHT_MS * this.#speed);
  }

  /** @param {string | null} name */
  focus(name) {
    if (name) this.#glyphs.get(name)?.element.focus();
  }

  /** @param {Event} event @param {boolean} multiple */
  #activate(event, multiple) {
    const name = nodeName(event);
    if (!name) return;
    if (multiple) this.#world.pick(name);
    else this.#world.chooseNode(this.#world.node === name ? null : name);
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    const name = nodeName(event);
    if (!name) return;
    const { names } = this.#world;
    const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
    if (step) this.focus(names[(names.indexOf(name) + step + names.length) % names.length]);
    else if (event.key === "Enter" || event.key === " ") this.#activate(event, event.shiftKey);
    else return;
    event.preventDefault();
  }
}

/** @param {Event} event */
function nodeName(event) {
  return event.target instanceof Element ? event.target.closest("[data-node]")?.getAttribute("data-node") : null;
}
