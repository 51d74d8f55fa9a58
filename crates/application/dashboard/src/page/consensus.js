// Summarises a node's status across the membership views of its peers.

/** @import {Moment} from "./moment.js" */
/** @import {Opinion, Status} from "./types.js" */

/** The statuses in the order in which a node's ring draws them. In a tie, the earlier one is displayed. */
export const STATUSES = /** @type {const} */ (["dead", "left", "suspect", "alive", "unknown"]);

/** @typedef {Status | "unknown"} Shown */

/**
 * @typedef {object} Seen
 * @property {Record<Shown, number>} by The number of observers that report each status.
 * @property {number} of The number of observers.
 * @property {Shown} shown The most common status.
 * @property {number} incarnation The highest incarnation in any view.
 * @property {string[]} accusers
 */

/**
 * @param {Moment} moment
 * @param {string} target
 * @param {string[]} [observers] The nodes whose views count. By default, all do.
 * @returns {Seen}
 */
export function seen(moment, target, observers) {
  const by = { alive: 0, suspect: 0, dead: 0, left: 0, unknown: 0 };
  const accusers = new Set();
  let [of, incarnation] = [0, 0];
  const views = [...moment.views].filter(([observer]) => observers?.includes(observer) ?? true);
  for (const [observer, row] of views) {
    // A node's view of itself counts only if it is alone.
    if (observer === target && views.length > 1) continue;
    const entry = row.get(target);
    of += 1;
    by[entry?.status ?? "unknown"] += 1;
    if (!entry) continue;
    incarnation = Math.max(incarnation, entry.incarnation);
    for (const accuser of accused(entry)) accusers.add(accuser);
  }
  // Under partial membership, only the node's neighbours count as observers.
  if (moment.partial && of > by.unknown) {
    of -= by.unknown;
    by.unknown = 0;
  }
  const shown = STATUSES.reduce((best, status) => (by[status] > by[best] ? status : best));
  return { by, of, shown: of === 0 ? "unknown" : shown, incarnation, accusers: [...accusers].sort(inOrder) };
}

/**
 * Returns the median time at which the peers that report this status of a node began to, or NaN if there are none. The latest time
 * would be that of a peer's restart.
 * @param {Moment} moment
 * @param {string} target
 * @param {Shown} status
 */
export function since({ views }, target, status) {
  const entries = [...views].flatMap(([observer, row]) => (observer === target && views.size > 1 ? [] : (row.get(target) ?? [])));
  const times = entries.filter((entry) => entry.status === status).map((entry) => entry.since);
  return times.sort((a, b) => a - b)[(times.length - 1) >> 1] ?? NaN;
}

/**
 * Returns the nodes that raised or confirmed the suspicion in this view entry.
 * @param {Opinion} entry
 * @returns {string[]}
 */
export function accused(entry) {
  return entry.status === "suspect" || entry.status === "dead" ? (entry.by ?? []) : [];
}

const collator = new Intl.Collator("en", { numeric: true });

/**
 * Compares names in natural order, so that node-2 precedes node-10.
 * @param {string} a
 * @param {string} b
 */
export function inOrder(a, b) {
  return collator.compare(a, b);
}
