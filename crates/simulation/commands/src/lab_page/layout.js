// The positions of the nodes on the stage.

import { embed, layers, radial } from "./graph.js";

/** @import {Pairs, Points} from "./graph.js" */
/** @import {Snapshot} from "./snapshot.js" */
/** @import {Topology, Trace} from "./trace.js" */
/** @import {View} from "./views.js" */

/**
 * @typedef {object} Positions In pixels.
 * @property {number[]} x
 * @property {number[]} y
 * @property {number} radius The size of a node.
 * @property {number} [divider] The x coordinate between the lower and the upper half of the nodes, if there is one.
 * @property {(estimate: number) => number} [estimateY] Maps an estimate to its y coordinate, if nodes move with their estimates.
 */
/**
 * @typedef {object} Layout
 * @property {"columns" | "circle" | "grid" | "tree" | "graph" | "infection" | "estimates"} name
 * @property {(width: number, height: number) => Positions} place
 */

const MAX_RADIUS = 11;
/** The space around the nodes, which leaves room for the largest. */
const MARGIN = 14;
/** The additional space for the names of nodes, and for the labels of an axis. */
export const LABEL_MARGIN = 30;
/** The maximum number of nodes that are drawn with their names. */
export const MAX_NAMED_NODES = 32;
/** The maximum number of leaves of a tree that is drawn from the top down. A larger one is drawn in circles. */
const MAX_LAYERED_LEAVES = 60;
/** The maximum number of nodes that are arranged by infection. More would overlap. */
export const MAX_INFECTION_NODES = 3_000;
/** The upper end of the values that an averaging experiment gives to its nodes. */
export const MAX_VALUE = 100;

/**
 * Selects the layout of a run. The arrangement by infection requires the complete run.
 * @param {Trace} trace @param {View} view @param {Snapshot} snapshot @param {boolean} byInfection @returns {Layout}
 */
export function chooseLayout(trace, view, snapshot, byInfection) {
  const { nodes, topology } = trace;
  const start = trace.snapshotAt(0);
  const edges = start.edgePairs();
  if (start.estimates.length > 0 && !topology) return byEstimate(nodes, start.estimates);
  if (byInfection && view.arrows && nodes <= MAX_INFECTION_NODES) return infectionTree(trace, view.name === "tree" ? edges : []);
  if (topology) return byTopology(nodes, topology);
  if (edges.length > 0 && view.name === "tree") return tree(nodes, edges, snapshot.edgePairs());
  if (edges.length > 0) return fitted("graph", embed(nodes, edges), 0.15, 2.4);
  return view.name === "exchange" || view.name === "detection" ? circle(nodes) : columns(nodes);
}

/**
 * Arranges the nodes in columns by number, so that a partition separates left from right.
 * @param {number} nodes
 * @returns {Layout}
 */
function columns(nodes) {
  /** @type {Layout["place"]} */
  const place = (width, height) => {
    const [w, h] = [Math.max(1, width - MARGIN), Math.max(1, height - MARGIN)];
    const rows = Math.max(1, Math.min(nodes, Math.round(Math.sqrt((nodes * h) / w))));
    const [dx, dy] = [w / Math.ceil(nodes / rows), h / (rows + 0.5)];
    const x = Array.from({ length: nodes }, (_, node) => MARGIN / 2 + (Math.floor(node / rows) + 0.5) * dx);
    // Every second column is offset by half a row, which packs the nodes more tightly.
    const y = x.map((_, node) => MARGIN / 2 + ((node % rows) + (Math.floor(node / rows) % 2 ? 1 : 0.5)) * dy);
    return {
      x,
      y,
      radius: Math.min(MAX_RADIUS, Math.min(dx, dy) * 0.4),
      divider: MARGIN / 2 + (Math.floor(nodes / 2) / rows) * dx,
    };
  };
  return { name: "columns", place };
}

/** @param {number} nodes @param {number} [fill] The radius of a node, relative to the distance to the next. @returns {Layout} */
function circle(nodes, fill = 0.38) {
  /** @type {Layout["place"]} */
  const place = (width, height) => {
    const size = Math.max(1, Math.min(width, height) / 2 - (nodes <= MAX_NAMED_NODES ? MARGIN + LABEL_MARGIN : MARGIN));
    const angles = Array.from({ length: nodes }, (_, node) => (2 * Math.PI * node) / nodes);
    const [x, y] = [angles.map((a) => width / 2 + size * Math.sin(a)), angles.map((a) => height / 2 - size * Math.cos(a))];
    return { x, y, radius: Math.max(1.5, Math.min(MAX_RADIUS, (fill * 2 * Math.PI * size) / nodes)) };
  };
  return { name: "circle", place };
}

/** @param {number} nodes @param {Topology} topology @returns {Layout} */
function byTopology(nodes, { name, links, grid_width: width, names }) {
  if (name === "ring" || name === "small-world") return circle(nodes, 0.26);
  if (!width) return fitted("graph", embed(nodes, links), 0.14, 2, names && nodes <= MAX_NAMED_NODES ? LABEL_MARGIN : 0);
  const all = Array.from({ length: nodes }, (_, node) => node);
  return fitted("grid", { x: all.map((node) => node % width), y: all.map((node) => Math.floor(node / width)) }, 0.24);
}

/**
 * Arranges a tree. When it is rebuilt, a node moves to its new depth but keeps its horizontal position.
 * @param {number} nodes @param {Pairs} initialEdges @param {Pairs} edges @returns {Layout}
 */
function tree(nodes, initialEdges, edges) {
  const [layered, depths] = [layers(nodes, initialEdges), layers(nodes, edges).y];
  for (const [child] of edges) layered.y[child] = depths[child];
  if (layered.leaves > MAX_LAYERED_LEAVES) return fitted("tree", radial(layered), 0.12);
  const { place } = fitted("tree", layered, 0.3, Infinity);
  return {
    name: "tree",
    place(width, height) {
      const positions = place(width, height);
      return { ...positions, radius: Math.min(positions.radius, (0.42 * width) / layered.leaves) };
    },
  };
}

/**
 * Puts the origin in the centre, and each node one circle beyond the node that infected it.
 * @param {Trace} trace
 * @param {Pairs} treeEdges The edges of a multicast tree. A node that is never infected stays next to its parent in it.
 * @returns {Layout}
 */
function infectionTree({ nodes, infections }, treeEdges) {
  /** @type {Pairs} */
  const edges = [];
  // Requiring an earlier infection of the parent rules out cycles.
  const infected = new Set();
  for (const { from, to } of infections) {
    if (infected.has(from)) edges.push([to, from]);
    infected.add(to);
  }
  edges.push(...treeEdges.filter(([child]) => !infected.has(child)));
  return fitted("infection", radial(layers(nodes, edges)), 0.15);
}

/**
 * Scales points to fill the stage.
 * @param {Layout["name"]} name
 * @param {Points} points
 * @param {number} size The radius of a node, relative to the distance that evenly spread nodes would have.
 * @param {number} [maxStretch] The maximum ratio between the scales of the two axes.
 * @param {number} [padding] The space around the nodes, in addition to the usual margin.
 * @returns {Layout}
 */
function fitted(name, points, size, maxStretch = 1.4, padding = 0) {
  const [xs, ys] = [extent(points.x), extent(points.y)];
  /** @type {Layout["place"]} */
  const place = (width, height) => {
    const [fitX, fitY] = [(width - 2 * (MARGIN + padding)) / xs.span, (height - 2 * (MARGIN + padding)) / ys.span];
    const [scaleX, scaleY] = [Math.min(fitX, fitY * maxStretch), Math.min(fitY, fitX * maxStretch)];
    const spacing = Math.sqrt((scaleX * xs.span * scaleY * ys.span) / points.x.length);
    return {
      x: points.x.map((x) => width / 2 + (x - xs.middle) * scaleX),
      y: points.y.map((y) => height / 2 + (y - ys.middle) * scaleY),
      radius: Math.max(points.x.length <= MAX_NAMED_NODES ? 6 : 1.5, Math.min(MAX_RADIUS, size * spacing)),
    };
  };
  return { name, place };
}

/** @param {number[]} values */
function extent(values) {
  const [min, max] = [values.reduce((a, b) => Math.min(a, b)), values.reduce((a, b) => Math.max(a, b))];
  return { middle: (min + max) / 2, span: max - min || 1 };
}

/**
 * Orders the nodes by their own value, each at the height of its estimate.
 * @param {number} nodes
 * @param {number[]} values
 * @returns {Layout}
 */
function byEstimate(nodes, values) {
  const order = Array.from({ length: nodes }, (_, node) => node).sort((a, b) => (values[a] ?? 0) - (values[b] ?? 0));
  /** @type {Layout["place"]} */
  const place = (width, height) => {
    const [left, x] = [MARGIN + LABEL_MARGIN, Array(nodes).fill(0)];
    const dx = (width - left - MARGIN) / nodes;
    order.forEach((node, rank) => (x[node] = left + (rank + 0.5) * dx));
    const estimateY = (/** @type {number} */ estimate) =>
      height - MARGIN - Math.min(1, Math.max(0, estimate / MAX_VALUE)) * (height - 2 * MARGIN);
    return { x, y: x.map(() => estimateY(0)), radius: Math.max(2.6, Math.min(7, dx * 0.45)), estimateY };
  };
  return { name: "estimates", place };
}
