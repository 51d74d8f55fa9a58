// The limits within which the server accepts a run, so that no control offers a value that it refuses.

import { parseSetup, protocolOf } from "./protocols.js";
import { setups } from "./settings.js";

/** @import {Settings} from "./settings.js" */

const NODE_COUNTS = [4, 10, 16, 30, 100, 300, 1_000, 3_000, 10_000, 30_000, 100_000];
/** The most nodes with a topology, and the most complete nodes. */
const MAX_DETAILED_NODES = 2_000;
/** The most old items of anti-entropy on all nodes together. */
const MAX_STORED_ITEMS = 2_000_000;

/** Returns whether any pane runs on a topology. @param {Settings} settings */
export const hasTopology = (settings) =>
  settings.topology !== "" || setups(settings).some((setup) => parseSetup(setup).values.has("topology"));

/** Returns the most nodes that all panes accept. @param {Settings} settings */
export function maxNodes(settings) {
  const limits = setups(settings).flatMap((setup) => [
    protocolOf(setup).maxNodes ?? Infinity,
    protocolOf(setup).fullStack || hasTopology(settings) ? MAX_DETAILED_NODES : Infinity,
    MAX_STORED_ITEMS / (Number(parseSetup(setup).values.get("items")) || 1),
  ]);
  return Math.min(...limits);
}

/** Returns the cluster sizes to offer, in ascending order. @param {Settings} settings */
export const nodeCounts = (settings) => NODE_COUNTS.filter((count) => count <= maxNodes(settings)).map(String);
