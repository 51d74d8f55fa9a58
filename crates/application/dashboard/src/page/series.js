// Derives the time series that the charts show.

/** @import {Infection} from "./types.js" */

/** @typedef {[at: number, y: number][]} Series */

/**
 * Returns an event's susceptible, infective and removed nodes over time, and a logistic curve fitted to its deliveries.
 * @param {Infection[]} infections
 * @param {number} of The number of nodes that can receive the event.
 * @param {number} until The time to which the last values are extended.
 */
export function sir(infections, of, until) {
  /** @type {[at: number, s: number, i: number, r: number][]} */
  const changes = [];
  for (const { at_ms, state, removed_ms } of infections) {
    changes.push([at_ms, -1, 1, 0]);
    // A removal can be plotted only if its time is known.
    if (state === "removed" && removed_ms !== undefined) changes.push([removed_ms, 0, -1, 1]);
  }
  changes.sort((a, b) => a[0] - b[0]);
  let levels = [of, 0, 0];
  const series = /** @type {Series[]} */ ([[], [], []]);
  for (const [at, ...change] of changes) {
    // Two points at the same time draw a step.
    series.forEach((item, i) => item.push([at, levels[i]], [at, levels[i] + change[i]]));
    levels = levels.map((n, i) => n + change[i]);
  }
  const last = changes.at(-1)?.[0];
  if (last !== undefined && last < until) series.forEach((item, i) => item.push([until, levels[i]]));
  return { s: series[0], i: series[1], r: series[2], logistic: logistic(infections.map(({ at_ms }) => at_ms), of) };
}

/**
 * Fits `n / (1 + (n - 1) e^(-rt))`, choosing the rate `r` so that the curve reaches half of the nodes when the event did.
 * @param {number[]} reached The time of each delivery, in milliseconds.
 * @param {number} of
 * @returns {{rate: number, curve: Series} | null} The rate is per second.
 */
export function logistic(reached, of) {
  const times = reached.toSorted((a, b) => a - b);
  const half = times[Math.ceil(of / 2) - 1];
  if (half === undefined || of < 4 || half <= times[0]) return null;
  const rate = Math.log(of - 1) / (half - times[0]);
  const span = 2.2 * (half - times[0]);
  const curve = Array.from({ length: 49 }, (_, k) => {
    const t = (span * k) / 48;
    return /** @type {[number, number]} */ ([times[0] + t, of / (1 + (of - 1) * Math.exp(-rate * t))]);
  });
  return { rate: rate * 1_000, curve };
}

/**
 * Converts per-second counts into a step series. Each count covers the second before its timestamp.
 * @template {string} K
 * @param {({at_ms: number} & Record<K, number>)[]} counts Oldest first.
 * @param {K} field
 * @returns {Series}
 */
export function steps(counts, field) {
  return counts.flatMap(
    (item) =>
      /** @type {Series} */ ([
        [item.at_ms - 1_000, item[field]],
        [item.at_ms, item[field]],
      ]),
  );
}
