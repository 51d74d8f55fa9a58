// Bars that compare the cost of the panes' rumors with few and with many updates, by kind of message.

import { h } from "../page/dom.js";
import { KIND_NAMES, KINDS, packetIcon } from "./packets.js";
import { parseSetup } from "./protocols.js";
import { percent } from "./views.js";

/** @import {UpdateCost} from "./trace.js" */

/** @typedef {{name: string, cost: UpdateCost}} Bar */

/** @param {UpdateCost} cost */
const total = ({ messages }) => Object.values(messages).reduce((sum, count) => sum + count, 0);

/** @param {HTMLElement} element @param {{setup: string, rates: UpdateCost[]}[]} runs The runs that have been measured. */
export function drawRates(element, runs) {
  const bars = runs.flatMap(({ setup, rates }) =>
    rates.map((cost) => ({ name: parseSetup(setup).values.get("exchange") ?? "push", cost })),
  );
  const key = JSON.stringify(bars);
  if (key === element.dataset.key) return;
  element.dataset.key = key;
  const longest = Math.max(...bars.map(({ cost }) => total(cost)));
  const groups = [...Map.groupBy(bars, ({ cost }) => cost.interval)].map(([interval, group]) => {
    const title = interval === 1 ? "Many updates (one per cycle)" : `Few updates (one in ${interval} cycles)`;
    const cheapest = group.length > 1 ? Math.min(...group.map(({ cost }) => total(cost))) : NaN;
    const heading = h("h3", {}, title, h("span", { class: "soft" }, ": messages per node and update"));
    return h("figure", {}, heading, h("ul", {}, ...group.map((bar) => row(bar, { longest, cheapest }))));
  });
  element.replaceChildren(...groups);
}

/** @param {Bar} bar @param {{longest: number, cheapest: number}} totals */
function row({ name, cost }, { longest, cheapest }) {
  const parts = KIND_NAMES.flatMap((kind) => {
    const count = cost.messages[kind];
    if (!count) return [];
    const text = `${KINDS[kind].label}: ${count.toFixed(1)}`;
    const part = h("span", { class: kind, title: text }, packetIcon(kind), count > longest / 3 ? text : null);
    part.style.width = `${(100 * count) / longest}%`;
    part.style.setProperty("--tint", `var(--${KINDS[kind].color})`);
    return part;
  });
  const figure = h("b", {}, total(cost).toFixed(1), total(cost) === cheapest ? h("mark", {}, "fewest") : null);
  const missed = h("span", { class: "soft" }, `${percent(cost.residue)} missed`);
  return h("li", {}, h("span", {}, name), h("span", { class: "stack" }, ...parts), figure, missed);
}
