// The shell commands that have the same effect on real agents as the page's controls have on the demo.

/** @import {Node} from "./types.js" */

/** @typedef {"both" | "in" | "out"} Way */

/** @param {string} word */
function shellQuote(word) {
  return /^[\w.:/=@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** @param {string} at @param {string} name @param {string} payload */
export function event(at, name, payload) {
  return ["bruit event", shellQuote(name), payload && shellQuote(payload), "--agent", shellQuote(at)].filter(Boolean).join(" ");
}

/** @param {string} at @param {string} key @param {string} value */
export function write(at, key, value) {
  return `bruit state set ${shellQuote(key)} ${shellQuote(value)} --agent ${shellQuote(at)}`;
}

/** @param {"KILL" | "STOP" | "CONT"} signal @param {string} node */
export function signal(signal, node) {
  // Without the final group, the pattern for n1 would also match n10.
  return `pkill -${signal} -f ${shellQuote(`agent --node ${node}( |$)`)}`;
}

/** @param {Node} node @param {string} seed The address of another node. */
export function restart(node, seed) {
  return `bruit agent --node ${shellQuote(node.name)} --bind ${node.address} --join ${seed}`;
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
