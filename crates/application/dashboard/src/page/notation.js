// Parses the trace notation of an exchange: `node:generation:version` for a digest or a request, and
// `node:generation key=value:version` for an update.

/** @import {Exchange} from "./types.js" */

/** @typedef {{node: string, generation: string, version: string, more: string[], text: string, news: boolean}} Line */
/** @typedef {{syn: Line[], wants: Line[], ack: Line[], ack2: Line[]}} Lines */

/**
 * @param {Exchange} exchange
 * @returns {Lines}
 */
export function read({ syn, ack, ack2 }) {
  const ackLines = ack.map(parseLine);
  return {
    syn: syn.map(parseLine),
    wants: ackLines.filter(({ news }) => !news),
    ack: ackLines.filter(({ news }) => news),
    ack2: ack2.map(parseLine),
  };
}

/**
 * @param {string} text
 * @returns {Line}
 */
function parseLine(text) {
  const [word, ...words] = text.split(" ");
  const digest = /^(.+):(\d+):(\d+)$/.exec(word);
  if (digest) return { node: digest[1], generation: digest[2], version: digest[3], more: [], text, news: false };
  const [, node, generation] = /^(.+):(\d+)$/.exec(word) ?? [word, word, ""];
  /** @type {string[]} */
  const more = [];
  for (const word of words) {
    // A value may contain spaces, so a word that does not start a new entry continues the previous one.
    if (more.length === 0 || word.includes("=") || /^heartbeat:\d+$|^shutdown$|^removed$/.test(word)) more.push(word);
    else more[more.length - 1] += ` ${word}`;
  }
  return { node, generation, version: "", more, text, news: true };
}

/**
 * Returns the nodes whose state differed between the two peers.
 * @param {Lines} lines
 */
export function differing({ wants, ack, ack2 }) {
  return new Set([...wants, ...ack, ...ack2].map(({ node }) => node));
}
