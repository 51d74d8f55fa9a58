// The shell commands that have the same effect on real agents as the page's controls have on the demo.

/** @import {Node} from "./types.js" */

/** @typedef {"both" | "in" | "out"} Way */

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
 * @param {Node} node
 * @param {string} seed The address of another node, or empty if there is none.
 * @param {{partial: boolean, ring: boolean}} cluster
 */
export function restart(node, seed, { partial, ring }) {
  const options = [seed && `--join ${seed}`, partial && "--membership partial", ring && "--ring ready"].filter(Boolean);
  return [`bruit agent --node ${shellQuote(node.name)} --bind ${node.address}`, ...options].join(" ");
}

/** @param {Node[]} nodes @param {Way} way @param {boolean} [heal] */
export function cut(nodes, way, heal = false) {
  const ports = nodes.map(({ address }) => address.split(":").at(-1)).join(",");
  const rule = (/** @type {string} */ chain, /** @type {string} */ side) =>
    `iptables -${heal ? "D" : "A"} ${chain} -p $p -m multiport --${side} ${ports} -j DROP`;
  const rules = [way !== "out" && rule("INPUT", "dports"), way !== "in" && rule("OUTPUT", "sports")].filter(Boolean);
  return `for p in udp tcp; do ${rules.join("; ")}; done`;
}

/** @param {number} percent */
export function loss(percent) {
  return `tc qdisc replace dev lo root netem loss ${percent}%`;
}
