// The peers that a round of endpoint state chooses, as labelled arrows on the stage.

import { paintLabel, paintLines } from "./marks.js";
import { nodeName } from "./trace.js";

/** @import {Positions} from "./layout.js" */
/** @import {PeerChoice, Trace} from "./trace.js" */

const ROLES = /** @type {const} */ ([
  { role: "live", label: "live peer", color: "alive" },
  { role: "seed", label: "seed", color: "swim" },
  { role: "unreachable", label: "unreachable peer", color: "dead" },
]);

/** Returns the round that began the exchange whose message was delivered last. @param {Trace} trace @param {number} now */
export function currentRound(trace, now) {
  const [syn] = trace.exchangeAt(now);
  const sent = syn && trace.sentAt(syn);
  return trace.rounds.find(({ at, node }) => at === sent && node === syn.from);
}

/** @param {PeerChoice} round */
function contacts(round) {
  return ROLES.flatMap((contact) => {
    const peer = round[contact.role];
    return peer === null ? [] : { ...contact, peer };
  });
}

/** @param {PeerChoice} round */
export function describeRound(round) {
  const peers = contacts(round).map(({ label, peer }) => `the ${label} ${nodeName(peer)}`);
  const overlap = round.live !== null && round.seed !== null ? " The exchanges overlap." : "";
  return `In this round, ${nodeName(round.node)} sends a SYN to ${new Intl.ListFormat("en-GB").format(peers)}.${overlap}`;
}

/** @param {CanvasRenderingContext2D} context @param {PeerChoice} round @param {Positions} positions */
export function paintRound(context, round, positions) {
  for (const { role, color, peer } of contacts(round)) {
    const dash = role === "unreachable" ? [7, 3] : [];
    paintLines(context, [[round.node, peer]], positions, { color, width: 2, head: 11, dash });
  }
  for (const { role, color, peer } of contacts(round)) {
    const along = (/** @type {number[]} */ axis) => 0.4 * axis[round.node] + 0.6 * axis[peer];
    paintLabel(context, role, { x: along(positions.x), y: along(positions.y), color });
  }
}
