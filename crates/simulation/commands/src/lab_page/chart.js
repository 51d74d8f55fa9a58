// The chart below a run: node states, messages, the error of an average, or the connectivity of an overlay, by cycle.

import { Plot } from "../page/plot.js";
import { logistic } from "../page/series.js";
import { CYCLE } from "./snapshot.js";
import { percent } from "./views.js";

/** @import {Curve} from "../page/plot.js" */
/** @import {Series} from "../page/series.js" */
/** @import {Cycle, Trace} from "./trace.js" */

/** @typedef {"states" | "messages" | "error" | "component"} ChartName */
/** @typedef {{title: string, curves: Curve[], most: number, levels?: number[], unit?: (y: number) => string}} Content */
/**
 * @typedef {object} Scale The extent of the axes, which all panes share.
 * @property {number} end In microseconds.
 * @property {number} messages The most messages in any cycle.
 */

/** The number of powers of ten below 100% that the error axis covers. */
const ERROR_DECADES = 4;
/** The minimum distance between two labels of the time axis, in pixels. */
const MIN_TICK_SPACING = 45;

/**
 * Returns the smallest step of 1, 2 or 5 times a power of ten that covers `max` in `count` steps.
 * @param {number} max
 * @param {number} count
 */
function roundStep(max, count) {
  const rough = Math.max(1, max / count);
  const power = 10 ** Math.floor(Math.log10(rough));
  return power * ([1, 2, 5].find((factor) => factor * power >= rough) ?? 10);
}

/**
 * Returns round whole numbers from 0 to at most `max`, with at most `count` intervals.
 * @param {number} max
 * @param {number} count
 */
function roundTicks(max, count) {
  const step = roundStep(max, count);
  return Array.from({ length: Math.floor(max / step) + 1 }, (_, i) => i * step);
}

/** @param {Trace} trace @param {(cycle: Cycle) => number} value @returns {Series} */
const byCycle = (trace, value) => trace.cycles.map((cycle) => [cycle.cycle, value(cycle)]);

/** Holds each value until the next point. @param {Series} series @returns {Series} */
const stepped = (series) => series.flatMap((point, i) => (i === 0 ? [point] : [[point[0], series[i - 1][1]], point]));

/** @type {Record<ChartName, (trace: Trace, scale: Scale, isLogistic: boolean) => Content>} */
const CHARTS = {
  states({ counts: [s, i, r], infections, nodes }, _, isLogistic) {
    const theory = isLogistic
      ? logistic(
          infections.map(({ at }) => at / CYCLE),
          nodes,
        )
      : null;
    const curves = [
      { name: "r", series: r, fill: true },
      { name: "i", series: i, fill: true },
      { name: "s", series: s },
      ...(theory ? [{ name: "logistic", series: theory.curve }] : []),
    ];
    return { title: `Nodes by cycle${theory ? " (dashed: logistic)" : ""}`, curves, most: nodes };
  },
  messages(trace, { messages }) {
    const [step, series] = [roundStep(messages, 4), byCycle(trace, (cycle) => cycle.messages)];
    const most = Math.max(1, Math.ceil(messages / step)) * step;
    return { title: "Messages received per cycle", curves: [{ name: "rate", series, fill: true }], most };
  },
  error(trace) {
    const decades = (/** @type {Cycle} */ { error = 0 }) =>
      Math.min(ERROR_DECADES, Math.max(0, ERROR_DECADES + Math.log10(error)));
    return {
      title: "Error of the estimates by cycle (root mean square, log scale)",
      curves: [{ name: "rate", series: byCycle(trace, decades) }],
      most: ERROR_DECADES,
      levels: roundTicks(ERROR_DECADES, ERROR_DECADES),
      unit: (y) => percent(10 ** (y - ERROR_DECADES)),
    };
  },
  component(trace) {
    const [s, i, r] = trace.counts;
    /** @type {Series} */
    const live = s.map(([at, count], k) => [at, count + i[k][1] + r[k][1]]);
    const curves = [
      { name: "rate", series: stepped(byCycle(trace, (cycle) => cycle.largest_component ?? 0)), fill: true },
      { name: "s", series: live },
    ];
    return { title: "Largest connected component by cycle (dotted: live nodes)", curves, most: trace.nodes };
  },
};

export class Chart {
  #plot;
  /** The end of the time axis, in cycles. */
  #to = 1;
  /** The inputs of the last drawing. */
  #drawn = "";

  /** @param {(at: number) => void} seek Called with the time that the user points at, in microseconds. */
  constructor(seek) {
    this.#plot = new Plot((share) => seek(share * this.#to * CYCLE));
    this.element = this.#plot.element;
  }

  /** Makes the next call of `draw` start from scratch. */
  invalidate() {
    this.#drawn = "";
  }

  /**
   * @param {Trace} trace
   * @param {{chart: ChartName, isLogistic: boolean}} options `isLogistic` adds logistic growth to the chart of states.
   * @param {number} at
   * @param {Scale} scale
   */
  draw(trace, { chart, isLogistic }, at, scale) {
    const width = this.element.clientWidth;
    const inputs = [chart, trace.cycles.length, scale.end, scale.messages, width].join();
    if (inputs === this.#drawn) return this.#plot.show(at / CYCLE);
    this.#drawn = inputs;
    this.#to = Math.max(1, scale.end / CYCLE);
    const { levels, unit = (y) => y.toLocaleString("en"), ...content } = CHARTS[chart](trace, scale, isLogistic);
    const ticks = {
      x: roundTicks(this.#to, Math.max(2, width / MIN_TICK_SPACING - 1)),
      y: levels ?? roundTicks(content.most, 4),
    };
    return this.#plot.draw({ ...content, from: 0, to: this.#to, shown: at / CYCLE, unit, time: String, ticks });
  }
}
