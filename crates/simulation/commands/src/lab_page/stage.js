// The picture of a run, on three canvases: the lines, the nodes above them, and the packets on top. The nodes have their own
// canvas, so that a frame of a large run repaints only those that changed.

import { h, set } from "../page/dom.js";
import { sharpen } from "../page/ink.js";
import { paintNodes, repaintNodes } from "./glyphs.js";
import { chooseLayout, MAX_NAMED_NODES } from "./layout.js";
import { paintEstimateAxis, paintLines, paintNames, paintPartition } from "./marks.js";
import { inFlight, paintPackets } from "./packets.js";
import { currentRound, paintRound } from "./rounds.js";
import { CRASHED, CYCLE } from "./snapshot.js";
import { paintLinks } from "./topology.js";
import { nodeName } from "./trace.js";

/** @import {Pairs} from "./graph.js" */
/** @import {Layout, Positions} from "./layout.js" */
/** @import {Snapshot} from "./snapshot.js" */
/** @import {Trace} from "./trace.js" */
/** @import {View} from "./views.js" */

/** @typedef {{trace: Trace, view: View, snapshot: Snapshot, byInfection: boolean, cut: number[] | null}} Frame */

/**
 * The maximum number of arrows in a layout that does not follow them. Beyond it, only the last cycle's infections are shown. The
 * same applies on a topology, where arrows would hide the links.
 */
const MAX_CROSSING_ARROWS = 100;

export class Stage {
  #lines = h("canvas", {});
  #nodes = h("canvas", {});
  #packets = h("canvas", {});
  element = h("div", { class: "field-of-nodes", role: "img" }, this.#lines, this.#nodes, this.#packets);
  /** The layout, and the inputs that selected it. @type {{trace: Trace, inputs: string, layout: Layout} | null} */
  #chosen = null;
  /** @type {Positions & {width: number, height: number} | null} */
  #positions = null;
  /** The snapshot that the canvas of the nodes shows. @type {Snapshot | null} */
  #shown = null;
  /** The inputs of the last frame. An unchanged frame is not painted again. */
  #painted = "";

  /** Makes the next call of `draw` repaint everything. */
  invalidate() {
    this.#shown = null;
  }

  clear() {
    for (const canvas of [this.#lines, this.#nodes, this.#packets]) canvas.width = 0;
    this.#shown = null;
  }

  /** @param {Frame} frame */
  draw(frame) {
    const { trace, snapshot, cut } = frame;
    const [width, height] = [this.element.clientWidth, this.element.clientHeight];
    if (width === 0 || height === 0) return;
    const layout = this.#layout(frame);
    if (this.#positions?.width !== width || this.#positions.height !== height) {
      this.#positions = { ...layout.place(width, height), width, height };
      this.#shown = null;
    }
    const inputs = [snapshot.at, trace.cycles.length, cut, window.devicePixelRatio].join();
    if (this.#shown === snapshot && snapshot.changed.length === 0 && inputs === this.#painted) return;
    this.#painted = inputs;
    const positions = this.#positions;
    const { estimateY, divider } = positions;
    if (estimateY) snapshot.estimates.forEach((estimate, node) => (positions.y[node] = estimateY(estimate)));
    this.#paintLines(frame, layout, positions);
    this.#paintNodes(snapshot, layout, positions);
    const context = sharpen(this.#packets, width, height);
    if (cut && divider && snapshot.at >= cut[0] && snapshot.at < cut[1]) paintPartition(context, divider, height);
    // A run that has ended would show its last packets frozen.
    if (snapshot.at < trace.end) paintPackets(context, inFlight(trace, snapshot.at), positions);
    const round = currentRound(trace, snapshot.at);
    if (round) paintRound(context, round, positions);
  }

  /** @param {Frame} frame */
  #layout({ trace, view, snapshot, byInfection: wanted }) {
    const byInfection = wanted && trace.outcome !== null;
    const inputs = [byInfection, view.name === "tree" && snapshot.edgeChanges].join();
    if (this.#chosen?.trace !== trace || this.#chosen.inputs !== inputs) {
      this.#chosen = { trace, inputs, layout: chooseLayout(trace, view, snapshot, byInfection) };
      this.#positions = null;
      set(this.element, "data-layout", this.#chosen.layout.name);
    }
    return this.#chosen.layout;
  }

  /** @param {Snapshot} snapshot @param {Layout} layout @param {Positions & {width: number, height: number}} positions */
  #paintNodes(snapshot, layout, positions) {
    const { states, changed } = snapshot;
    const context = this.#nodes.getContext("2d");
    if (context && this.#shown === snapshot && layout.name === "columns" && changed.length * 4 <= states.length) {
      repaintNodes(context, states, changed, positions);
    } else {
      paintNodes(sharpen(this.#nodes, positions.width, positions.height), states, states.keys(), positions);
    }
    snapshot.changed = [];
    this.#shown = snapshot;
  }

  /** @param {Frame} frame @param {Layout} layout @param {Positions & {width: number, height: number}} positions */
  #paintLines({ trace, view, snapshot }, layout, positions) {
    const { width, height, radius, estimateY } = positions;
    const context = sharpen(this.#lines, width, height);
    if (estimateY) paintEstimateAxis(context, estimateY, trace.cycles[snapshot.cycle].average ?? NaN, width);
    if (trace.topology) paintLinks(context, trace.topology, snapshot, positions);
    const edges = snapshot.edgePairs();
    const isBroken = (/** @type {number[]} */ edge) => edge.some((node) => snapshot.states[node] === CRASHED);
    const [broken, intact] = [edges.filter(isBroken), edges.filter((edge) => !isBroken(edge))];
    paintLines(context, broken, positions, { color: "dead", width: 1, alpha: 0.5, dash: [3, 3] });
    const added = intact.filter((edge) => trace.isNewEdge(edge));
    paintLines(context, added, positions, { color: "swim", width: 5, alpha: 0.35 });
    paintLines(context, intact, positions, { color: "soft", width: 1.2, alpha: 0.75 });
    const arrows = view.arrows ? infectionArrows(trace, snapshot.at, layout) : [];
    paintLines(context, arrows, positions, {
      color: "event",
      width: radius > 3 ? 1.4 : 0.8,
      alpha: 0.45,
      head: Math.min(7, 1.2 * radius),
    });
    if (trace.nodes <= MAX_NAMED_NODES && (trace.topology ? layout.name === "graph" : layout.name === "circle")) {
      const names = trace.topology ? (trace.topology.names ?? []) : positions.x.map((_, node) => nodeName(node));
      paintNames(context, names, positions, width, height);
    }
    const drawn = intact.length + (trace.topology?.links.length ?? 0);
    const edgeCounts = `${drawn} edges, ${broken.length} edges to crashed nodes`;
    set(this.element, "aria-label", `${trace.nodes} nodes, ${edgeCounts}, ${arrows.length} infections`);
  }
}

/**
 * Returns the infections to draw, as pairs of the sender and the receiver.
 * @param {Trace} trace @param {number} now @param {Layout} layout @returns {Pairs}
 */
function infectionArrows({ infections, nodes, topology }, now, layout) {
  const showsAll = layout.name === "infection" || layout.name === "tree" || (nodes <= MAX_CROSSING_ARROWS && !topology);
  const end = infections.findLastIndex(({ at }) => at < now) + 1;
  const shown = infections.slice(showsAll ? 0 : Math.max(0, end - MAX_CROSSING_ARROWS), end);
  return shown.filter(({ at, from }) => from >= 0 && (showsAll || at >= now - CYCLE)).map(({ from, to }) => [from, to]);
}
