// The fault injection buttons for one node of the demo, each with the equivalent command for a real agent.

import * as commands from "./commands.js";
import { h, say } from "./dom.js";
import { execute } from "./notice.js";

/** @import {Command} from "./notice.js" */
/** @import {Node} from "./types.js" */
/** @import {World} from "./world.js" */

/**
 * @param {Node} node
 * @param {World} world
 * @param {object} [options]
 * @param {() => void} [options.onAction] Called before an action, which may make the node unavailable.
 * @param {boolean} [options.partitions] Whether to include the buttons that partition the node and heal all partitions.
 * @returns {HTMLElement[]}
 */
export function actions(node, world, { onAction = () => {}, partitions = false } = {}) {
  const code = h("code", { class: "command", tabindex: 0, "aria-label": "Equivalent command" });
  const perform = (/** @type {Command} */ command, /** @type {unknown} */ body) => {
    world.showPresent();
    onAction();
    execute(command, body);
  };
  const target = { node: node.name };
  const seed = [...world.moment.nodes.values()].find((other) => other.name !== node.name);
  const restart = commands.restart(node, seed, { partial: world.moment.partial, ring: world.ring });
  const canCut = partitions && node.runs === "runs";
  const canHeal = partitions && node.runs === "cut";
  /** @type {[label: string, applies: boolean, command: string, perform: () => void][]} */
  const all = [
    ["Kill", node.runs !== "stopped", commands.signal("KILL", node.name), () => perform("kill", target)],
    ["Pause", node.runs === "runs" || node.runs === "cut", commands.signal("STOP", node.name), () => perform("pause", target)],
    ["Resume", node.runs === "paused", commands.signal("CONT", node.name), () => perform("resume", target)],
    ["Restart", true, restart, () => perform("restart", target)],
    ["Partition", canCut, commands.cut([node], "both"), () => perform("cut", { nodes: [node.name], way: "both" })],
    ["Heal all", canHeal, commands.HEAL, () => perform("heal", {})],
  ];
  const applicable = all.filter(([, applies]) => applies);
  const buttons = applicable.map(([label, , command, click]) => {
    const show = () => say(code, command);
    return h(
      "button",
      { type: "button", class: label === "Kill" ? "danger" : null, click, pointerenter: show, focus: show },
      label,
    );
  });
  say(code, applicable[0][2]);
  return [h("div", { class: "row" }, ...buttons), code];
}
