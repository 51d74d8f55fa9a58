// Positions the nodes: on one ring, on concentric rings if there are many, or on one ring per zone or side of a partition.

/** @import {Node, Spot} from "./types.js" */

/** The minimum distance between the centres of adjacent nodes, in pixels. Below it, another ring is added. */
const MIN_SPACING = 23;
/** The limits of a node's radius, in pixels. */
const MAX_RADIUS = 15;
const MIN_RADIUS = 5;
/** The margin above and below a ring with labels, and around a ring without them, in pixels. */
const LABELLED_MARGIN = 56;
const UNLABELLED_MARGIN = 34;
/** The width on the left that a layout with groups reserves for the event box and the legend, in pixels. */
const LEGEND_WIDTH = 200;
/** The width on the right that it reserves for the buttons. Two groups are centred vertically, and so stay below them. */
const BUTTONS_WIDTH = 110;
/** With more nodes than this, only the selected node and those that are not alive have labels. */
const MAX_LABELS = 48;
/** The height that a narrow layout with groups reserves for the boxes above it, and again for the buttons below. */
const BOX_HEIGHT = 64;

/** @typedef {{name: string, x: number, y: number, radius: number}} Group */

/**
 * @typedef {object} Layout
 * @property {Map<string, Spot>} spots
 * @property {number} radius The radius of a node.
 * @property {boolean} labels
 * @property {{x: number, y: number}} middle
 * @property {Group[]} groups
 */

/**
 * @param {Node[]} nodes In display order.
 * @param {number} width
 * @param {number} height
 * @param {[string, Node[]][]} groups With fewer than two, all nodes share a ring.
 * @param {number} labelWidth The space for a label beside the outermost ring.
 * @returns {Layout}
 */
export function layout(nodes, width, height, groups, labelWidth) {
  const labels = nodes.length <= MAX_LABELS;
  const [x, y] = [width / 2, height / 2];
  const available = labels ? Math.min(x - labelWidth, y - LABELLED_MARGIN) : Math.min(x, y) - UNLABELLED_MARGIN;
  const outerRadius = Math.max(40, available);
  if (groups.length < 2) {
    // The ring moves out from under the event box and the legend, as far as there is room.
    const room = x - outerRadius - labelWidth;
    const middle = { x: x + Math.max(0, Math.min(LEGEND_WIDTH - room, room - BUTTONS_WIDTH / 2)), y };
    return { ...rings(nodes, middle.x, y, outerRadius), labels, middle, groups: [] };
  }
  return { ...groupLayout(groups, width, height, labels ? labelWidth : UNLABELLED_MARGIN), labels, middle: { x, y } };
}

/** @param {Node[]} nodes */
export function groupByZone(nodes) {
  /** @type {Map<string, Node[]>} */
  const zones = new Map();
  for (const node of nodes) {
    const zone = node.zone ?? "no zone";
    zones.set(zone, [...(zones.get(zone) ?? []), node]);
  }
  return [...zones].sort((a, b) => a[0].localeCompare(b[0]));
}

/**
 * @param {Node[]} nodes
 * @param {number} x
 * @param {number} y
 * @param {number} outerRadius
 */
function rings(nodes, x, y, outerRadius) {
  let count = 1;
  const step = () => (outerRadius * 0.62) / count;
  const length = () => Array.from({ length: count }, (_, i) => 2 * Math.PI * (outerRadius - i * step())).reduce((a, b) => a + b);
  while (count < 6 && length() / nodes.length < MIN_SPACING) count += 1;
  const fitting = Math.min((length() / nodes.length) * 0.27, count > 1 ? step() * 0.36 : MAX_RADIUS);
  const radius = Math.max(MIN_RADIUS, Math.min(MAX_RADIUS, fitting));
  /** @type {Map<string, Spot>} */
  const spots = new Map();
  let placed = 0;
  for (let ring = 0; ring < count; ring++) {
    const r = outerRadius - ring * step();
    const last = ring === count - 1;
    const onRing = last ? nodes.length - placed : Math.round((nodes.length * 2 * Math.PI * r) / length());
    for (let i = 0; i < onRing && placed < nodes.length; i++, placed++) {
      const angle = -Math.PI / 2 + (2 * Math.PI * (i + ring / 2)) / onRing;
      spots.set(nodes[placed].name, { x: x + r * Math.cos(angle), y: y + r * Math.sin(angle), angle });
    }
  }
  return { spots, radius };
}

/**
 * @param {[string, Node[]][]} groups
 * @param {number} width
 * @param {number} height
 * @param {number} labelWidth
 */
function groupLayout(groups, width, height, labelWidth) {
  const left = width > LEGEND_WIDTH * 3 ? LEGEND_WIDTH : 0;
  const right = left && groups.length > 2 ? BUTTONS_WIDTH : 0;
  const top = left ? 0 : BOX_HEIGHT;
  const cellSize = (/** @type {number} */ columns) => [(width - left - right) / columns, (height - 2 * top) / Math.ceil(groups.length / columns)];
  const fit = (/** @type {number} */ columns) => Math.min(...cellSize(columns));
  const columns = groups.map((_, i) => i + 1).reduce((best, candidate) => (fit(candidate) > fit(best) ? candidate : best));
  const [w, h] = cellSize(columns);
  const outerRadius = Math.max(24, fit(columns) / 2 - labelWidth);
  /** @type {Map<string, Spot>} */
  const spots = new Map();
  let radius = MAX_RADIUS;
  const placed = groups.map(([name, nodes], i) => {
    const row = Math.floor(i / columns);
    const inRow = Math.min(columns, groups.length - row * columns);
    const x = (width + left - right) / 2 + ((i % columns) - (inRow - 1) / 2) * w;
    const y = top + (row + 0.5) * h;
    const ring = rings(nodes, x, y, outerRadius);
    ring.spots.forEach((spot, node) => spots.set(node, spot));
    radius = Math.min(radius, ring.radius);
    return { name, x, y, radius: outerRadius };
  });
  return { spots, radius, groups: placed };
}
