// The ways to present a run. A view names the node states, selects the chart, and summarises the outcome.

import { count } from "../page/words.js";
import { CYCLE } from "./snapshot.js";
import { topologySummary } from "./topology.js";

/** @import {ChartName} from "./chart.js" */
/** @import {Outcome, Trace} from "./trace.js" */

/** @typedef {"epidemic" | "tree" | "average" | "exchange" | "detection" | "overlay"} ViewName */
/**
 * @typedef {object} View
 * @property {ViewName} name
 * @property {string[]} states The labels of susceptible, infective and removed nodes. An empty one marks an unused state.
 * @property {string} [arrows] The legend of the arrows that show who infected whom, if they are drawn.
 * @property {string} [edges] The legend of the edges, if there are any.
 * @property {ChartName} chart
 * @property {(outcome: Outcome, trace: Trace) => string[]} summary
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
    summary: ({ t50, t99, error }) => [...milestones(t50, t99, "of the nodes within 1%"), `error ${percent(error ?? 0)}`],
  },
  exchange: {
    name: "exchange",
    states: ["lacks the value", "has the value", ""],
    chart: "states",
    summary: ({ residue, last }) => [
      residue === 0 ? `all have the value by cycle ${last.toFixed(1)}` : `${percent(residue)} missed`,
    ],
  },
  detection: {
    name: "detection",
    states: ["lists the crashed node as alive", "suspects it", "lists it as dead"],
    arrows: "passed the suspicion",
    chart: "states",
    summary: ({ messages, cycles }, { counts: [, , removed] }) => [
      `${removed.at(-1)?.[1]} nodes list it as dead`,
      `${(messages / cycles).toFixed(1)} messages per node and cycle`,
    ],
  },
  overlay: {
    name: "overlay",
    states: ["no live neighbour", "some neighbours crashed", "all neighbours live"],
    edges: "link",
    chart: "component",
    summary: (_, { cycles }) => {
      const sizes = cycles.map((cycle) => cycle.largest_component ?? 0);
      return [`largest component: ${Math.min(...sizes)} nodes at worst, ${sizes.at(-1)} at the end`];
    },
  },
};

/** Formats a fraction as a percentage with two significant digits. @param {number} fraction */
export function percent(fraction) {
  const digits = fraction > 0.99 && fraction < 1 ? 5 : 2;
  return `${(fraction * 100).toLocaleString("en", { maximumSignificantDigits: digits })}%`;
}

/** @param {number | null} t50 @param {number | null} t99 @param {string} [state] */
function milestones(t50, t99, state) {
  const milestone = (/** @type {string} */ share, /** @type {number | null} */ time) =>
    time === null ? [] : [[share, state, `by cycle ${time.toFixed(1)}`].filter(Boolean).join(" ")];
  return [...milestone("half", t50), ...milestone("99%", t99)];
}

/** @param {Outcome} outcome */
function disseminationSummary({ residue, traffic, messages, bytes, origin_copies: origin, t50, t99 }) {
  const copies = traffic > 0 ? `${traffic.toFixed(1)} copies sent and ` : "";
  const size = bytes === undefined ? "" : ` (${Math.round(bytes).toLocaleString("en")} bytes)`;
  return [
    `${percent(residue)} missed`,
    ...(origin ? [`the sender sent ${origin.sent} of ${origin.planned} copies`] : []),
    `${copies}${messages.toFixed(1)} messages received per node${size}`,
    ...milestones(t50, t99),
  ];
}

/**
 * Describes the progress or the outcome of a run, in phrases. The main result comes first.
 * @param {View} view @param {Trace} trace @param {boolean} isEndless Whether the protocol keeps sending after it has converged.
 */
export function summarize(view, trace, isEndless) {
  const { outcome, end } = trace;
  if (!outcome) return [`running: cycle ${Math.max(0, end / CYCLE)}`];
  const ending = !outcome.over ? "stopped" : isEndless && outcome.residue === 0 ? "converged" : "finished";
  const scope = ending === "converged" && end / CYCLE > outcome.cycles + 1 ? " (later ones are not counted)" : "";
  const duration = `${ending} after ${count(outcome.cycles, "cycle")}${scope}`;
  return [...view.summary(outcome, trace), ...topologySummary(trace), duration];
}
