// The sequence diagram of an exchange: its two nodes, and an arrow for each message.

import { h } from "./dom.js";
import { read } from "./notation.js";
import { count, shorten } from "./words.js";

/** @import {Line} from "./notation.js" */
/** @import {Exchange} from "./types.js" */

/** @param {Exchange} exchange */
export function sequence(exchange) {
  const { syn, wants, ack, ack2 } = read(exchange);
  const messages = [
    ["SYN", `lists the versions of ${count(syn.length, "node")}`],
    ["ACK", `requests ${wants.length}, and sends ${ack.length} newer${example(ack)}`],
    ["ACK2", `sends the ${ack2.length} requested${example(ack2)}`],
  ];
  const arrows = messages.map(([name, text]) => h("li", {}, h("b", {}, name), ` ${text}`));
  return [h("strong", {}, exchange.at), h("ol", {}, ...arrows), h("strong", {}, exchange.with)];
}

/** Names a value that is not a heartbeat. @param {Line[]} lines */
function example(lines) {
  const value = lines.flatMap(({ more }) => more).find((value) => value.includes("="));
  return value ? `, including ${shorten(value.replace(/:\d+$/, ""), 24)}` : "";
}
