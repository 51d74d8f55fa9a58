// The shell commands that have the same effect on real agents as the page's controls have on the demo.

/** @import {Node} from "./types.js" */

/** @typedef {"both" | "in" | "out"} Way */

const PORT = 7946;
/** The nftables table that holds the partitions. */
const TABLE = "bruit_demo";

/** @param {string} word */
function shellQuote(word) {
  return /^[\w.:/=@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * Formats a command for an agent. If an operand could be read as an option or a subcommand, the operands follow `--`.
 * @param {string} command @param {string} at @param {string[]} operands @param {string[]} [subcommands]
 */
function clientCommand(command, at, operands, subcommands = []) {
  const [agent, words] = [`--agent ${shellQuote(at)}`, operands.map(shellQuote).join(" ")];
  const isAmbiguous = operands.some((operand) => operand.startsWith("-") || subcommands.includes(operand));
  return isAmbiguous ? `${command} ${agent} -- ${words}` : `${command} ${words} ${agent}`;
}

/** @param {string} at @param {string} name @param {string} payload */
export function event(at, name, payload) {
  const command = clientCommand("bruit event", at, payload ? [name, payload] : [name], ["ls", "help"]);
  // The payload `-` stands for standard input, even after `--`.
  return payload === "-" ? `printf %s - | ${command}` : command;
}

/** @param {string} at @param {string} key @param {string} value */
export function write(at, key, value) {
  return clientCommand("bruit state set", at, [key, value]);
}

/** @param {"KILL" | "STOP" | "CONT"} signal @param {string} node */
export function signal(signal, node) {
  // Without the final group, the pattern for n1 would also match n10.
  return `pkill -${signal} -f ${shellQuote(`agent --node ${node}( |$)`)}`;
}

/**
 * Returns the IP address of the real agent that stands for a node. Each needs its own, because only the address tells a firewall
 * which agent has opened a TCP connection. Linux routes all of 127.0.0.0/8 to loopback.
 * @param {Node} node
 */
function host({ name, address, watched }) {
  const number = Number(name.slice(1));
  return watched ? `127.1.${number >> 8}.${number & 255}` : address.replace(/:\d+$/, "");
}

/**
 * @param {Node} node
 * @param {Node | undefined} seed Another node, if there is one.
 * @param {{partial: boolean, ring: boolean}} cluster
 */
export function restart(node, seed, { partial, ring }) {
  const options = [seed && `--join ${host(seed)}:${PORT}`, partial && "--membership partial", ring && "--ring ready"].filter(Boolean);
  return [`bruit agent --node ${shellQuote(node.name)} --bind ${host(node)}:${PORT}`, ...options].join(" ");
}

/** Drops the packets between these nodes and all others. Each call adds rules to one table. @param {Node[]} nodes @param {Way} way */
export function cut(nodes, way) {
  const hosts = `{ ${nodes.map(host).join(", ")} }`;
  const rule = (/** @type {string} */ inside, /** @type {string} */ outside) => `ip ${inside} ${hosts} ip ${outside} != ${hosts} drop;`;
  const rules = [way !== "out" && rule("daddr", "saddr"), way !== "in" && rule("saddr", "daddr")].filter(Boolean);
  return `nft ${shellQuote(`table ${TABLE} { chain cut { type filter hook input priority 0; ${rules.join(" ")} }; }`)}`;
}

/** Removes all partitions. */
export const HEAL = `nft delete table ${TABLE}`;

/** @param {number} percent */
export function loss(percent) {
  return `tc qdisc replace dev lo root netem loss ${percent}%`;
}
