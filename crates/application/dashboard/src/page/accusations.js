// The suspicions view: two tables, of member status and of phi, with a row for each observer and a column for each member.

import { accused, since } from "./consensus.js";
import { byId, h, say, set } from "./dom.js";
import { alike, duration } from "./words.js";

/** @import {Feed} from "./feed.js" */
/** @import {Phi} from "./types.js" */
/** @import {World} from "./world.js" */

/** The maximum number of rows and columns. A larger cluster shows only the nodes that are involved in a suspicion. */
const MAX_NODES = 40;
/** The stream does not carry phi, so the snapshot is fetched at this interval while the view is shown. */
const REFRESH_MS = 1_000;
/** The phi at which a node counts as failed. This is Cassandra's default. */
const PHI_THRESHOLD = 8;

const SYMBOLS = { alive: "", suspect: "▲", dead: "✕", left: "○", unknown: "·" };

export class Accusations {
  #world;
  #feed;
  #suspicions = h("ul", { class: "cases" });
  #note = h("p", { class: "soft" });
  #statuses = grid("Member status by observer");
  #phi = grid("Phi");
  #noPhi = h("p", {}, "Phi was not recorded at this time. The page records it while this view is open.");
  #grids = h("div", { class: "grids" });
  #layoutKey = "";
  #refreshedAt = 0;

  /** @param {World} world @param {Feed} feed */
  constructor(world, feed) {
    this.#world = world;
    this.#feed = feed;
    const key = h(
      "p",
      { class: "soft" },
      "Each row shows one node's view of the nodes in the columns: ▲ suspect, ✕ dead, ○ left. A framed cell means that the row's node raised or confirmed the suspicion.",
    );
    const phi = h(
      "p",
      { class: "soft" },
      "Phi rises with the time since the last heartbeat, relative to past intervals. " +
        `At ${PHI_THRESHOLD}, the accrual failure detector marks the node unreachable.`,
    );
    this.#grids.append(
      h("div", {}, h("h3", {}, "Member status by observer"), key, this.#statuses.scroll),
      h("div", {}, h("h3", {}, "Phi"), phi, this.#phi.scroll, this.#noPhi),
    );
    byId("view-accusations").append(h("div", { class: "head" }, h("h2", {}, "Suspicions")), this.#suspicions, this.#note, this.#grids);
  }

  update() {
    const { clock, isRecorded, moment, names } = this.#world;
    /** @type {Phi | undefined} */
    const sampled = this.#world.sample("phi");
    this.#grids.hidden = !isRecorded;
    this.#phi.scroll.hidden = !sampled;
    this.#noPhi.hidden = !!sampled || clock.live;
    const rows = names.filter((name) => moment.views.has(name));
    const affected = names.filter((name) => this.#world.seen(name).shown !== "alive" || this.#world.seen(name).by.suspect > 0);
    const showsAll = names.length <= MAX_NODES;
    const columns = showsAll ? names : affected.slice(0, MAX_NODES);
    const accusers = showsAll
      ? rows
      : rows.filter((name) => affected.some((member) => this.#world.seen(member).accusers.includes(name))).slice(0, MAX_NODES);
    say(this.#note, showsAll ? "" : `Of ${names.length} nodes, only those involved in a suspicion are shown.`);
    this.#note.hidden = showsAll;
    const shape = `${accusers.join()} ${columns.join()}`;
    if (shape !== this.#layoutKey) [this.#statuses, this.#phi].forEach((grid) => grid.shape(accusers, columns));
    this.#layoutKey = shape;
    for (const observer of accusers) for (const target of columns) this.#updateCell(observer, target, sampled);
    this.#updateList(affected);
  }

  frame() {
    if (performance.now() - this.#refreshedAt < REFRESH_MS) return;
    this.#refreshedAt = performance.now();
    if (this.#world.connection === "live") this.#feed.refresh();
  }

  /** @param {string} observer @param {string} target @param {Phi | undefined} sampled */
  #updateCell(observer, target, sampled) {
    const [member, phi] = [this.#statuses.cell(observer, target), this.#phi.cell(observer, target)];
    if (!member || !phi || observer === target) return;
    const entry = this.#world.moment.views.get(observer)?.get(target);
    const status = entry?.status ?? "unknown";
    const accuser = entry !== undefined && accused(entry).includes(observer);
    say(member, SYMBOLS[status]);
    set(member, "class", `${status}${accuser ? " accuser" : ""}`);
    set(member, "title", `${observer}: ${target} is ${status}`);
    const value = sampled?.[observer]?.[target] ?? null;
    say(phi, value === null ? "" : value >= 9.95 ? "9+" : value.toFixed(1).replace(/^0/, ""));
    const step = value === null ? "" : `phi-${Math.min(4, Math.floor((value / PHI_THRESHOLD) * 4))}`;
    set(phi, "class", step);
    set(phi, "title", value === null ? null : `${observer}: phi of ${target} is ${value.toFixed(2)}`);
  }

  /** @param {string[]} affected */
  #updateList(affected) {
    const lines = affected.map((name) => {
      const { shown, by, of, accusers } = this.#world.seen(name);
      const suspectedBy = accusers.length > 0 ? `, suspected by ${accusers.join(", ")}` : "";
      const time = duration(this.#world.clock.shown - since(this.#world.moment, name, shown));
      return `${name} is ${shown} in ${by[shown]} of ${of} views, for ${time}${suspectedBy}`;
    });
    if (!this.#world.isRecorded) lines.splice(0, Infinity, "This moment was not recorded.");
    if (lines.length === 0) lines.push("No node is suspected.");
    lines.forEach((line, i) => say(this.#suspicions.children[i] ?? this.#suspicions.appendChild(h("li", {})), line));
    while (this.#suspicions.children.length > lines.length) this.#suspicions.lastElementChild?.remove();
  }
}

/** @param {string} label */
function grid(label) {
  const table = h("table", { class: "grid" });
  const scroll = h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": label }, table);
  /** @type {Map<string, HTMLElement>} */
  const cells = new Map();
  const key = (/** @type {string} */ row, /** @type {string} */ column) => JSON.stringify([row, column]);
  const cell = (/** @type {string} */ row, /** @type {string} */ column) => cells.get(key(row, column));
  /** @param {string[]} rows @param {string[]} columns */
  function shape(rows, columns) {
    cells.clear();
    const prefixLength = alike(columns);
    const names = h(
      "tr",
      {},
      h("td", { class: "self" }),
      ...columns.map((name) => h("th", { scope: "col" }, h("span", { title: name }, name.slice(prefixLength)))),
    );
    const body = rows.map((row) => {
      const line = columns.map((column) => {
        const element = h("td", { class: row === column ? "self" : null });
        cells.set(key(row, column), element);
        return element;
      });
      return h("tr", {}, h("th", { scope: "row", title: row }, row.slice(prefixLength)), ...line);
    });
    table.replaceChildren(h("thead", {}, names), h("tbody", {}, ...body));
  }
  return { scroll, cell, shape };
}
