// Arrangements of trees and graphs in abstract coordinates, which `layout.js` scales to the stage.

/** @typedef {{x: number[], y: number[]}} Points */
/** @typedef {[number, number][]} Pairs */

/** The maximum size for stress minimisation, which takes time and memory in the square of the number of nodes. */
const MAX_STRESS_NODES = 500;
const STRESS_ITERATIONS = 30;

/**
 * Arranges a forest in layers. `x` runs from 0 to 1 and gives each leaf the same width, and `y` is the depth. Single nodes
 * without a parent are placed in the deepest layer.
 * @param {number} nodes
 * @param {Pairs} edges Pairs of a child and its parent, without cycles.
 * @returns {Points & {leaves: number}}
 */
export function layers(nodes, edges) {
  const children = Array.from({ length: nodes }, () => /** @type {number[]} */ ([]));
  const hasParent = new Set(edges.map(([child]) => child));
  for (const [child, parent] of edges) children[parent].push(child);
  const [x, y] = [Array(nodes).fill(0), Array(nodes).fill(0)];
  const roots = [...x.keys()].filter((node) => !hasParent.has(node));
  const singles = roots.filter((node) => children[node].length === 0);
  // An explicit stack, because a tree can be as deep as it has nodes.
  const [stack, preorder] = [roots.filter((node) => children[node].length > 0), /** @type {number[]} */ ([])];
  let [leaves, depth] = [0, 1];
  for (let node = stack.pop(); node !== undefined; node = stack.pop()) {
    preorder.push(node);
    depth = Math.max(depth, y[node]);
    if (children[node].length === 0) x[node] = leaves++;
    for (const child of children[node].toReversed()) {
      y[child] = y[node] + 1;
      stack.push(child);
    }
  }
  for (const node of preorder.toReversed()) {
    const below = children[node];
    if (below.length > 0) x[node] = (x[below[0]] + x[below[below.length - 1]]) / 2;
  }
  for (const node of singles) [x[node], y[node]] = [leaves++, depth];
  return { x: x.map((position) => (position + 0.5) / leaves), y, leaves };
}

/** Bends layers into concentric circles. @param {Points} layered @returns {Points} */
export function radial({ x, y }) {
  return {
    x: x.map((share, node) => y[node] * Math.sin(2 * Math.PI * share)),
    y: x.map((share, node) => -y[node] * Math.cos(2 * Math.PI * share)),
  };
}

/**
 * Arranges any graph so that neighbours are close. A large one is arranged in circles around its busiest node.
 * @param {number} nodes @param {Pairs} edges @returns {Points}
 */
export function embed(nodes, edges) {
  const neighbours = Array.from({ length: nodes }, () => /** @type {number[]} */ ([]));
  for (const [a, b] of edges) {
    neighbours[a].push(b);
    neighbours[b].push(a);
  }
  if (nodes <= MAX_STRESS_NODES) return minimizeStress(neighbours);
  const distances = new Int32Array(nodes).fill(-1);
  const byDegree = [...neighbours.keys()].sort((a, b) => neighbours[b].length - neighbours[a].length);
  return radial(
    layers(
      nodes,
      byDegree.flatMap((root) => (distances[root] < 0 ? search(neighbours, root, distances) : [])),
    ),
  );
}

/**
 * Searches breadth first, and fills in the distance of each node that it reaches. Returns the edges of the search tree.
 * @param {number[][]} neighbours @param {number} root @param {Int32Array} distances -1 for the nodes not yet reached.
 */
function search(neighbours, root, distances) {
  const [queue, tree] = [[root], /** @type {Pairs} */ ([])];
  distances[root] = 0;
  for (const node of queue) {
    for (const next of neighbours[node]) {
      if (distances[next] >= 0) continue;
      distances[next] = distances[node] + 1;
      queue.push(next);
      tree.push([next, node]);
    }
  }
  return tree;
}

/**
 * Places the nodes so that their distances approximate those in the graph (Zheng, Pawar, Goodman 2018, "Graph drawing by
 * stochastic gradient descent"). The result is deterministic.
 * @param {number[][]} neighbours @returns {Points}
 */
function minimizeStress(neighbours) {
  const nodes = neighbours.length;
  const distances = neighbours.map((_, root) => {
    const row = new Int32Array(nodes).fill(-1);
    search(neighbours, root, row);
    return row;
  });
  // Separate components are kept just over one diameter apart.
  const far = 1 + Math.max(...distances.map((row) => Math.max(...row)));
  let seed = 1;
  const random = () => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647;
  const [x, y] = [neighbours.map(random), neighbours.map(random)];
  for (let iteration = 0; iteration < STRESS_ITERATIONS; iteration++) {
    const rate = far ** 2 * (0.05 / far ** 2) ** (iteration / (STRESS_ITERATIONS - 1));
    for (let step = 0; step < (nodes * nodes) / 2; step++) {
      const [a, b] = [Math.floor(random() * nodes), Math.floor(random() * nodes)];
      const [dx, dy] = [x[a] - x[b], y[a] - y[b]];
      const [actual, wanted] = [Math.sqrt(dx * dx + dy * dy), distances[a][b] < 0 ? far : distances[a][b]];
      if (actual === 0) continue;
      const move = (Math.min(1, rate / wanted ** 2) * (actual - wanted)) / (2 * actual);
      x[a] -= move * dx;
      y[a] -= move * dy;
      x[b] += move * dx;
      y[b] += move * dy;
    }
  }
  return { x, y };
}
