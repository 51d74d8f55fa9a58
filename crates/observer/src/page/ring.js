// The hash ring as one node has it now: an arc for the slots of each member, and a chord for slots that go from one to another.

import { inOrder } from "./consensus.js";
import { byId, h, s, say } from "./dom.js";

/** @import {World} from "./world.js" */

/** @typedef {{name: string, standing: string, held: boolean, zone: string | null, slots: number}} Member */
/** @typedef {{from: string | null, to: string, slots: number}} Move */
/** @typedef {{slots: number, version: string | null, members: Member[]}} Shares */

const EVERY_MS = 500;
const RADIUS = 200;
/** The room of a member without slots, as a share of the average: chords begin and end there. */
const EMPTY = 0.3;
/** Of more members, names would cover each other. */
const MAX_NAMED = 48;
/** Chords that are drawn, the widest. */
const MAX_CHORDS = 200;

export class Ring {
  #world;
  #caption = h("p", { id: "ring-caption", class: "soft", role: "status" });
  #drawing = s("svg", { viewBox: "-300 -250 600 500", role: "img", "aria-labelledby": "ring-caption" });
  #rows = h("tbody");
  #shown = "";
  /** When to ask next; never while an answer is awaited. */
  #due = 0;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    const head = h("tr", {}, ...["member", "status", "zone", "slots"].map((name) => h("th", { scope: "col" }, name)));
    const table = h("table", { tabindex: 0 }, h("thead", {}, head), this.#rows);
    byId("view-ring").append(h("h2", {}, "Key ownership"), this.#caption, h("div", { class: "slots" }, this.#drawing, table));
  }

  update() {
    if (!this.#world.ring) say(this.#caption, "No watched node is a ring member. Start the nodes with --ring.");
  }

  frame() {
    const { ring, connection, latest } = this.#world;
    if (!ring || connection !== "live" || performance.now() < this.#due) return;
    const at = [...latest.nodes.values()].find(({ watched, runs }) => watched && (runs === "runs" || runs === "cut"));
    if (!at) return;
    this.#due = Infinity;
    // A node that has just stopped, or a server that is lost: the rest of the page says so.
    const again = () => (this.#due = performance.now() + EVERY_MS);
    this.#load(at.name).then(again, again);
  }

  /** @param {string} at */
  async #load(at) {
    /** @type {Shares} */
    const shares = await get("/v1/ring", at);
    const shown = JSON.stringify(shares);
    if (shown === this.#shown) return;
    /** @type {{moves: Move[], moved: Move[]}} */
    const { moves, moved } = await get("/v1/ring/plan", at);
    this.#shown = shown;
    const planned = moves.length > 0;
    const going = (planned ? moves : moved).filter(({ from }) => from !== null);
    const count = total(going).toLocaleString("en");
    const change = going.length === 0 ? "" : planned ? ` ${count} are about to move.` : ` The last change moved ${count}.`;
    say(this.#caption, `${shares.slots.toLocaleString("en")} slots by owner, as currently seen by node ${at}.${change}`);
    const gone = new Set(going.flatMap(({ from }) => from ?? []));
    for (const { name } of shares.members) gone.delete(name);
    const members = [...shares.members, ...[...gone].map((name) => ({ name, standing: "gone", held: false, zone: null, slots: 0 }))];
    members.sort((a, b) => inOrder(a.name, b.name));
    this.#rows.replaceChildren(...members.map(row));
    this.#drawing.replaceChildren(...drawn(members, going, shares.slots, planned));
  }
}

/** @param {string} path @param {string} at */
async function get(path, at) {
  const answer = await fetch(`${path}?at=${encodeURIComponent(at)}`);
  if (!answer.ok) throw new Error(`${path}: ${answer.status}`);
  return answer.json();
}

/** @param {{slots: number}[]} all */
const total = (all) => all.reduce((sum, { slots }) => sum + slots, 0);

/** @param {Member} member */
const standing = (member) => (member.held ? "held" : member.standing);

/** @param {Member} member */
function row(member) {
  const cells = [member.name, standing(member), member.zone ?? "-", member.slots.toLocaleString("en")];
  return h("tr", { "data-standing": standing(member) }, ...cells.map((text) => h("td", {}, text)));
}

/** @param {number} turn From the top, clockwise; 1 is all round. @param {number} radius */
const point = (turn, radius) => [radius * Math.sin(2 * Math.PI * turn), -radius * Math.cos(2 * Math.PI * turn)];

/** @param {Member[]} members @param {Move[]} moves @param {number} slots @param {boolean} planned */
function drawn(members, moves, slots, planned) {
  const rooms = members.map((member) => ({ member, slots: member.slots || (EMPTY * slots) / members.length }));
  const whole = total(rooms);
  const middles = new Map();
  let start = 0;
  const arcs = rooms.map(({ member, slots }) => {
    const span = slots / whole;
    const [middle, half] = [start + span / 2, span / 2 - Math.min(0.002, span / 8)];
    start += span;
    middles.set(member.name, middle);
    // In two halves, for one may be all round.
    const d = `M${[middle - half, middle, middle + half].map((turn) => point(turn, RADIUS)).join(`A${RADIUS} ${RADIUS} 0 0 1 `)}`;
    const [x, y] = point(middle, RADIUS + 24);
    const anchor = x > 40 ? "start" : x < -40 ? "end" : "middle";
    const name = members.length <= MAX_NAMED ? s("text", { x, y, "text-anchor": anchor }, member.name) : null;
    return s("g", { "data-standing": standing(member) }, s("title", {}, member.name), s("path", { class: "owned", d }), name);
  });
  const widest = [...moves].sort((a, b) => b.slots - a.slots).slice(0, MAX_CHORDS);
  const chords = widest.map((move) => {
    const [from, to] = [move.from, move.to].map((name) => point(middles.get(name) ?? 0, RADIUS - 16));
    const width = 1 + 16 * Math.sqrt(move.slots / slots);
    const title = s("title", {}, `${move.slots} from ${move.from} to ${move.to}`);
    return s("path", { class: planned ? "chord planned" : "chord", d: `M${from}Q0 0 ${to}`, "stroke-width": width }, title);
  });
  return [...chords, ...arcs];
}
