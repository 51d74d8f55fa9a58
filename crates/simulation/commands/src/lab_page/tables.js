// The tables of the two nodes of an exchange, with the rows that its messages request and change.

import { h } from "../page/dom.js";
import { KINDS } from "./packets.js";
import { MESSAGE_KINDS, nodeName } from "./trace.js";

/** @import {Delivery, TableRow, Trace} from "./trace.js" */

/**
 * Returns a node's table after the last of `messages`.
 * @param {Trace} trace @param {number} node @param {Delivery[]} messages The exchange so far, starting with its SYN.
 */
export function stateTable(trace, node, messages) {
  const [syn, ack] = messages;
  const isPeer = node === syn.to;
  const history = trace.tables.filter((table) => table.node === node && table.at <= messages[messages.length - 1].at);
  // The initiator receives state in the ACK, and its peer in the ACK2.
  const received = messages.at(isPeer ? 2 : 1);
  const change = history.findLastIndex(({ at, from }) => at === received?.at && from === received.from);
  const rows = (history.at(-1)?.rows ?? []).map((row) => {
    const versionAt = (/** @type {number} */ i) => history[i]?.rows.find(({ node }) => node === row.node)?.version ?? 0;
    if (received && versionAt(change) !== versionAt(change - 1)) {
      const text = `updated by ${KINDS[MESSAGE_KINDS[received.step]].label}`;
      return tableRow(row, { mark: "changed", text, previous: versionAt(change - 1) });
    }
    if (ack && digestVersion(ack, row) !== undefined) {
      return tableRow(row, { mark: "requested", text: isPeer ? "asks for it in ACK" : "sends it in ACK2" });
    }
    const offered = digestVersion(syn, row) ?? 0;
    if (isPeer && !ack && offered !== row.version) {
      return tableRow(row, { mark: "differs", text: `${row.version < offered ? "older" : "newer"} than SYN's ${offered}` });
    }
    const isSent = isPeer && ack?.items.some((item) => item.startsWith(`${nodeName(row.node)}:`));
    return tableRow(row, isSent ? { mark: "differs", text: "sends it in ACK" } : {});
  });
  const titles = ["node", "generation", "version", "value", "in this exchange"].map((title) => h("th", {}, title));
  const caption = h("caption", {}, `Table of ${nodeName(node)}`);
  return h("table", { class: "versions" }, caption, h("thead", {}, h("tr", {}, ...titles)), h("tbody", {}, ...rows));
}

/** Returns the version in a message's digest of a row, if it has one. @param {Delivery} message @param {TableRow} row */
function digestVersion({ items }, { node, generation }) {
  const prefix = `${nodeName(node)}:${generation}:`;
  const digest = items.find((item) => item.startsWith(prefix));
  return digest ? Number(digest.slice(prefix.length)) : undefined;
}

/** @param {TableRow} row @param {{mark?: string, text?: string, previous?: number}} remark */
function tableRow({ node, generation, version, value }, { mark, text, previous }) {
  const cells = [nodeName(node), generation, previous === undefined ? version : `${previous} → ${version}`, value, text];
  return h("tr", { class: mark }, ...cells.map((cell) => h("td", {}, String(cell ?? ""))));
}
