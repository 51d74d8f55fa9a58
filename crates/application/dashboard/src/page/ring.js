// The ring view: one node's hash ring, with an arc for each member's slots and a chord for each transfer of slots.

import { inOrder } from "./consensus.js";
import { byId, h, s, say } from "./dom.js";
import { fetchWithToken } from "./token.js";

/** @import {World} from "./world.js" */

/** @typedef {{name: string, standing: string, held: boolean, zone: string | null, slots: number}} Member */
/** @typedef {{from: string | null, to: string, slots: number}} Move */
/** @typedef {{slots: number, version: string | null, members: Member[]}} Shares */
/** @typedef {{at: string, shares: Shares, moves: Move[], moved: Move[]}} Sample */

const POLL_MS = 500;
const RADIUS = 200;
/** The arc of a member without slots, as a fraction of the average arc. Its chords need a place to end. */
const EMPTY_ARC = 0.3;
/** With more members than this, the labels would overlap and are omitted. */
const MAX_LABELS = 48;
/** The maximum number of chords. The largest transfers are drawn. */
const MAX_CHORDS = 200;

export class Ring {
  #world;
  #caption = h("p", { id: "ring-caption", class: "soft", role: "status" });
  #drawing = s("svg", { viewBox: "-300 -250 600 500", role: "img", "aria-labelledby": "ring-caption" });
  #rows = h("tbody");
  #picture = h("div", { class: "slots" });
  /** @type {Sample | undefined} */
  #rendered;
  /** @type {Sample | undefined} */
  #polled;
  /** The time of the next request. It is infinite while a request is pending. */
  #nextPollAt = 0;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    const head = h("tr", {}, ...["member", "status", "zone", "slots"].map((name) => h("th", { scope: "col" }, name)));
    const table = h("table", { tabindex: 0 }, h("thead", {}, head), this.#rows);
    this.#picture.append(this.#drawing, table);
    byId("view-ring").append(h("h2", {}, "Key ownership"), this.#caption, this.#picture);
  }

  update() {
    const { ring, clock } = this.#world;
    const sample = this.#world.sample("ring");
    this.#picture.hidden = !sample;
    if (sample && sample !== this.#rendered) this.#draw(sample);
    this.#rendered = sample;
    if (!ring) say(this.#caption, "No watched node is a ring member. Start the nodes with --ring.");
    else if (!sample) say(this.#caption, clock.live ? "" : "The ring was not recorded at this time. The page records it while this view is open.");
  }

  frame() {
    const { ring, connection, latest } = this.#world;
    if (!ring || connection !== "live" || performance.now() < this.#nextPollAt) return;
    const at = [...latest.nodes.values()].find(({ watched, runs }) => watched && (runs === "runs" || runs === "cut"));
    if (!at) return;
    this.#nextPollAt = Infinity;
    // Errors are ignored: the rest of the page reports a stopped node or a lost connection.
    const scheduleNext = () => (this.#nextPollAt = performance.now() + POLL_MS);
    this.#load(at.name).then(scheduleNext, scheduleNext);
  }

  /** @param {string} at */
  async #load(at) {
    /** @type {Shares} */
    const shares = await get("/v1/ring", at);
    const isSame = JSON.stringify(shares) === JSON.stringify(this.#polled?.shares);
    const { moves, moved } = isSame ? this.#polled : await get("/v1/ring/plan", at);
    this.#polled = { at, shares, moves, moved };
    this.#world.onSample("ring", this.#polled);
  }

  /** @param {Sample} sample */
  #draw({ at, shares, moves, moved }) {
    const planned = moves.length > 0;
    const transfers = (planned ? moves : moved).filter(({ from }) => from !== null);
    const count = total(transfers).toLocaleString("en");
    const change = transfers.length === 0 ? "" : planned ? ` ${count} are about to move.` : ` The last change moved ${count}.`;
    say(this.#caption, `${shares.slots.toLocaleString("en")} slots by owner, as seen by node ${at}.${change}`);
    const gone = new Set(transfers.flatMap(({ from }) => from ?? []));
    for (const { name } of shares.members) gone.delete(name);
    const members = [...shares.members, ...[...gone].map((name) => ({ name, standing: "gone", held: false, zone: null, slots: 0 }))];
    members.sort((a, b) => inOrder(a.name, b.name));
    this.#rows.replaceChildren(...members.map(row));
    this.#drawing.replaceChildren(...drawRing(members, transfers, shares.slots, planned));
  }
}

/** @param {string} path @param {string} at */
async function get(path, at) {
  const response = await fetchWithToken(`${path}?at=${encodeURIComponent(at)}`);
  if (!response.ok) throw new Error(`${path}: ${response.status}`);
  return response.json();
}

/** @param {{slots: number}[]} all */
const total = (all) => all.reduce((sum, { slots }) => sum + slots, 0);

/** @param {Member} member */
const status = (member) => (member.held ? "held" : member.standing);

/** @param {Member} member */
function row(member) {
  const cells = [member.name, status(member), member.zone ?? "-", member.slots.toLocaleString("en")];
  return h("tr", { "data-standing": status(member) }, ...cells.map((text) => h("td", {}, text)));
}

/** @param {number} turn The fraction of a full turn, clockwise from the top. @param {number} radius */
const point = (turn, radius) => [radius * Math.sin(2 * Math.PI * turn), -radius * Math.cos(2 * Math.PI * turn)];

/** @param {Member[]} members @param {Move[]} moves @param {number} slots @param {boolean} planned */
function drawRing(members, moves, slots, planned) {
  const sectors = members.map((member) => ({ member, slots: member.slots || (EMPTY_ARC * slots) / members.length }));
  const totalSlots = total(sectors);
  const midpoints = new Map();
  let start = 0;
  const arcs = sectors.map(({ member, slots }) => {
    const span = slots / totalSlots;
    const [middle, half] = [start + span / 2, span / 2 - Math.min(0.002, span / 8)];
    start += span;
    midpoints.set(member.name, middle);
    // Drawn in two halves, because a single SVG arc cannot span a full circle.
    const d = `M${[middle - half, middle, middle + half].map((turn) => point(turn, RADIUS)).join(`A${RADIUS} ${RADIUS} 0 0 1 `)}`;
    const [x, y] = point(middle, RADIUS + 24);
    const anchor = x > 40 ? "start" : x < -40 ? "end" : "middle";
    const name = members.length <= MAX_LABELS ? s("text", { x, y, "text-anchor": anchor }, member.name) : null;
    return s("g", { "data-standing": status(member) }, s("title", {}, member.name), s("path", { class: "owned", d }), name);
  });
  const widest = [...moves].sort((a, b) => b.slots - a.slots).slice(0, MAX_CHORDS);
  const chords = widest.map((move) => {
    const [from, to] = [move.from, move.to].map((name) => point(midpoints.get(name) ?? 0, RADIUS - 16));
    const width = 1 + 16 * Math.sqrt(move.slots / slots);
    const title = s("title", {}, `${move.slots} from ${move.from} to ${move.to}`);
    return s("path", { class: planned ? "chord planned" : "chord", d: `M${from}Q0 0 ${to}`, "stroke-width": width }, title);
  });
  return [...chords, ...arcs];
}
