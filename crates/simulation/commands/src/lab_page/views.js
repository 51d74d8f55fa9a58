// The ways to present a run. A view names the node states, selects the chart, and summarises the outcome.

import { count } from "../page/words.js";
import { CYCLE } from "./snapshot.js";
import { topologySummary } from "./topology.js";

/** @import {ChartName} from "./chart.js" */
/** @import {Outcome, Trace} from "./trace.js" */

/** @typedef {"epidemic" | "tree" | "average" | "exchange" | "detection" | "overlay"} ViewName */
/** @typedef {[label: string, value: string]} Row */
/**
 * @typedef {object} View
 * @property {ViewName} name
 * @property {string[]} states The labels of susceptible, infective and removed nodes. An empty one marks an unused state.
 * @property {string} [arrows] The legend of the arrows that show who infected whom, if they are drawn.
 * @property {string} [edges] The legend of the edges, if there are any.
 * @property {ChartName} chart
 * @property {(outcome: Outcome, trace: Trace) => Row[]} summary
 */

const SIR = ["susceptible", "infective", "removed"];

/** @type {Record<ViewName, View>} */
export const VIEWS = {
  epidemic: { name: "epidemic", states: SIR, arrows: "infection", chart: "states", summary: disseminationSummary },
  tree: { name: "tree", states: SIR, arrows: "infection", edges: "tree edge", chart: "states", summary: disseminationSummary },
  average: {
    name: "average",
    states: ["off by more than 1%", "within 1%", ""],
    chart: "error",
    summary: ({ t50, t99, error }) => [["error", percent(error ?? 0)], ...milestones(t50, t99, "within 1%")],
  },
  exchange: {
    name: "exchange",
    states: ["lacks the value", "has the value", ""],
    chart: "states",
    summary: ({ residue, last }) => [
      residue === 0 ? ["reached all in", `cycle ${last.toFixed(1)}`] : ["missed", percent(residue)],
    ],
  },
  detection: {
    name: "detection",
    states: ["lists the crashed node as alive", "suspects it", "lists it as dead"],
    arrows: "passed the suspicion",
    chart: "states",
    summary: ({ messages, cycles }, { counts: [, , removed] }) => [
      ["listed as dead by", count(removed.at(-1)?.[1] ?? 0, "node")],
      ["messages/node/cycle", (messages / cycles).toFixed(1)],
    ],
  },
  overlay: {
    name: "overlay",
    states: ["no live neighbour", "some neighbours crashed", "all neighbours live"],
    edges: "link",
    chart: "component",
    summary: (_, { cycles }) => {
      const sizes = cycles.map((cycle) => cycle.largest_component ?? 0);
      return [
        ["connected at the end", count(sizes.at(-1) ?? 0, "node")],
        ["connected at worst", count(Math.min(...sizes), "node")],
      ];
    },
  },
};

/** Formats a fraction as a percentage with two significant digits. @param {number} fraction */
export function percent(fraction) {
  const digits = fraction > 0.99 && fraction < 1 ? 5 : 2;
  // Anything smaller is an error of floating-point arithmetic.
  return `${Number((fraction * 100).toFixed(8)).toLocaleString("en", { maximumSignificantDigits: digits })}%`;
}

/** @param {number | null} t50 @param {number | null} t99 @param {string} state @returns {Row[]} */
function milestones(t50, t99, state) {
  const when = (/** @type {number | null} */ time) => (time === null ? "never" : `cycle ${time.toFixed(1)}`);
  return [
    [`half ${state}`, when(t50)],
    [`99% ${state}`, when(t99)],
  ];
}

/** @param {Outcome} outcome @returns {Row[]} */
function disseminationSummary({ residue, traffic, messages, bytes, origin_copies: origin, t50, t99 }) {
  /** @type {Row[]} */
  const rows = [["missed", percent(residue)]];
  if (origin) rows.push(["sender's copies", `${origin.sent} of ${origin.planned}`]);
  if (traffic > 0) rows.push(["copies/node", traffic.toFixed(1)]);
  rows.push(["messages/node", messages.toFixed(1)]);
  if (bytes !== undefined) rows.push(["bytes/node", Math.round(bytes).toLocaleString("en")]);
  return [...rows, ...milestones(t50, t99, "reached")];
}

/**
 * Describes the progress or the outcome of a run. The main result comes first.
 * @param {View} view @param {Trace} trace @param {boolean} isEndless Whether the protocol keeps sending after it has converged.
 * @returns {Row[]}
 */
export function summarize(view, trace, isEndless) {
  const { outcome, end } = trace;
  if (!outcome) return [["running", `cycle ${Math.max(0, end / CYCLE)}`]];
  const ending = !outcome.over ? "stopped" : isEndless && (outcome.final_residue ?? outcome.residue) === 0 ? "converged" : "finished";
  const rows = [...view.summary(outcome, trace), ...topologySummary(trace)];
  if (outcome.final_residue !== undefined) rows.push(["missed, with new nodes", percent(outcome.final_residue)]);
  rows.push([`${ending} after`, count(outcome.cycles, "cycle")]);
  if (ending === "converged" && end / CYCLE > outcome.cycles + 1) rows.push(["later cycles", "not counted"]);
  return rows;
}
