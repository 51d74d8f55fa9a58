// The status of services and instances, and the checks that explain it.

import { h } from "../dom.js";
import { age, dateTime, integer, printable } from "./format.js";
import { literal, statusLabel } from "./widgets.js";

/** @import {Check, Counts, Instance} from "./types.js" */

/** The statuses of services, instances and checks, worst first. */
const STATUSES = ["failing", "dead", "degraded", "draining", "warning", "passing"];
/** How often the checks are read. A new output has no event. */
export const CHECKS_POLL_MS = 2_000;

/** @param {string} status */
export function rank(status) {
  return STATUSES.indexOf(status);
}

/** @param {Counts} counts */
export function serviceStatus({ passing, warning, failing }) {
  if (passing + warning === 0) return failing > 0 ? "failing" : "draining";
  if (failing > 0) return "degraded";
  return warning > 0 ? "warning" : "passing";
}

/** @param {Counts} counts */
export function total({ passing, warning, failing, draining }) {
  return passing + warning + failing + draining;
}

/** Returns how many instances are healthy, such as "2 of 3". @param {Counts} counts */
export function healthyShare(counts) {
  return `${integer(counts.passing + counts.warning)} of ${integer(total(counts))}`;
}

/** @param {Instance} instance */
export function hasFailedCheck({ status }) {
  return status === "failing" || status === "warning";
}

/** @param {Instance} instance */
export function reasonOf({ reason, drain_reason }) {
  return [drain_reason, reason].filter(Boolean).join("; ");
}

/**
 * Lists checks of this agent, with failures first.
 * @param {Check[]} checks
 * @param {number} now The time on the agent's clock.
 */
export function checkList(checks, now) {
  const sorted = checks.toSorted((a, b) => rank(a.status) - rank(b.status));
  return checks.length > 0 ? h("ul", { class: "checks" }, ...sorted.map((check) => checkItem(check, now))) : null;
}

/** @param {Check} check @param {number} now */
function checkItem({ id, name, kind, target, ttl_ms, status, reason, output, changed_at_ms }, now) {
  const text = output.trim() || reason;
  const since = [` for ${age(now - changed_at_ms)}, `, h("span", { class: "since" }, `since ${dateTime(changed_at_ms)}`)];
  return h(
    "li",
    {},
    h("div", {}, h("b", {}, literal(name ?? id)), " ", statusLabel(status), h("span", { class: "soft" }, ...since)),
    h("div", { class: "mono" }, `${kind.toUpperCase()} `, literal(target ?? (ttl_ms ? age(ttl_ms) : ""))),
    text ? h("pre", { tabindex: 0 }, text.replace(/\r\n/g, "\n").replace(/[^\n\t]+/g, printable)) : null,
  );
}

/**
 * Names the place that has the checks of another node, which are not gossiped.
 * @param {Node | string} node
 */
export function checksElsewhere(node) {
  const command = h("code", {}, "bruit service ls --checks");
  const text = ["For a check's target and output, run ", command, " on ", node, ", or open the dashboard there."];
  return h("p", { class: "soft small elsewhere" }, ...text);
}
