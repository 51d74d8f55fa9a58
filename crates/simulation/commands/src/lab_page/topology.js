// The topology of a run: its description, the traffic of its links, and the edge list that the user has chosen.

import { paintLines } from "./marks.js";

/** @import {Row} from "./views.js" */
/** @import {Pairs} from "./graph.js" */
/** @import {Positions} from "./layout.js" */
/** @import {Snapshot} from "./snapshot.js" */
/** @import {Topology, Trace} from "./trace.js" */

/** The server's limit for an edge list. It is checked here too, because a browser reports a refused upload as a network error. */
const MAX_FILE_MIB = 1;
/** The number of line widths that show the traffic of a link. */
const WIDTHS = 6;

/** An edge list in the browser's memory. It is sent with each request, and neither the URL nor the server keeps it. */
export class EdgeFile {
  /** Changes with each file. */
  version = 0;
  /** The contents, or the reason why there are none. @type {ArrayBuffer | string} */
  contents = "choose an edge list file in the settings: a link does not include the file";

  /** @param {File} file */
  async read(file) {
    const tooLarge = `${file.name} is larger than the limit of ${MAX_FILE_MIB} MiB: use bruit lab run --topology`;
    this.contents =
      file.size > MAX_FILE_MIB * 2 ** 20 ? tooLarge : await file.arrayBuffer().catch(() => `cannot read ${file.name}`);
    this.version += 1;
  }
}

/** Returns the rows of a run's summary that concern its topology. @param {Trace} trace */
export function topologySummary({ topology, outcome }) {
  if (!topology || !outcome?.messages_per_link) return [];
  const { mean, max } = outcome.messages_per_link;
  /** @type {Row[]} */
  const rows = [
    ["links", String(topology.links.length)],
    ["messages/link", `${mean.toFixed(1)}, max ${max}`],
  ];
  if (topology.components > 1) rows.push(["disconnected", `${topology.components} components`]);
  return rows;
}

/**
 * Paints the links. Their width grows with their traffic so far, relative to the busiest.
 * @param {CanvasRenderingContext2D} context @param {Topology} topology @param {Snapshot} snapshot @param {Positions} positions
 */
export function paintLinks(context, { links }, snapshot, positions) {
  const byWidth = Array.from({ length: WIDTHS + 1 }, () => /** @type {Pairs} */ ([]));
  for (const link of links) byWidth[Math.ceil((WIDTHS * snapshot.trafficOf(link)) / Math.max(1, snapshot.maxTraffic))].push(link);
  const [unused, ...used] = byWidth;
  paintLines(context, unused, positions, { color: "soft", width: 0.6, alpha: 0.35 });
  const maxWidth = Math.min(6, Math.max(2, positions.radius));
  used.forEach((pairs, i) => {
    const share = (i + 1) / WIDTHS;
    paintLines(context, pairs, positions, { color: "state", width: Math.max(0.6, maxWidth * share), alpha: 0.25 + 0.45 * share });
  });
}
