// The charts view: an event's dissemination, the packet rate and the byte rate.

import { byId, h, set } from "./dom.js";
import { addressed, watchesAll } from "./events.js";
import { SPAN_MS } from "./history.js";
import { Plot } from "./plot.js";
import { sir, steps } from "./series.js";
import { bytes, clockTime, duration } from "./words.js";

/** @import {World} from "./world.js" */

/** @typedef {"5 min" | "1 min" | "10 s" | "This event"} Range */
const SPANS = /** @type {Record<string, number>} */ ({ "5 min": SPAN_MS, "1 min": 60_000, "10 s": 10_000 });

export class Charts {
  #world;
  /** @type {Range} */
  #selected = "This event";
  #buttons;
  #key;
  #plots;
  /**
   * The time axis of each plot. `origin` is the start of the event if the labels are relative to it.
   * @type {{from: number, to: number, origin: number | null}[]}
   */
  #axes = [];
  #drawnAt = 0;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    this.#plots = Array.from({ length: 3 }, (_, i) => new Plot((fraction) => this.#seek(this.#axes[i], fraction)));
    this.#buttons = /** @type {Range[]} */ (["5 min", "1 min", "10 s", "This event"]).map((range) =>
      h("button", { type: "button", class: "quiet", click: () => this.#selectRange(range) }, range),
    );
    this.#key = h(
      "ul",
      { class: "key" },
      ...[
        ["s", "susceptible: has not received it"],
        ["i", "infective: is forwarding it"],
        ["r", "removed: has stopped forwarding it"],
        ["logistic", "logistic growth"],
      ].map(([name, text]) => h("li", { class: name }, text)),
    );
    byId("view-charts").append(
      h(
        "div",
        { class: "head" },
        h("h2", {}, "Charts"),
        h("div", { class: "row", role: "group", "aria-label": "Time range" }, ...this.#buttons),
      ),
      this.#key,
      ...this.#plots.map((plot) => plot.element),
    );
  }

  /** Whether the page sees an event reach many nodes. An agent sees only its own delivery, which makes no curve. */
  get #showsSpread() {
    return this.#world.demo || (watchesAll(this.#world) && addressed(this.#world) > 1);
  }

  /** @returns {Range} */
  get #range() {
    return this.#selected === "This event" && !this.#showsSpread ? "1 min" : this.#selected;
  }

  update() {
    this.#draw();
  }

  frame() {
    if (this.#world.clock.live && performance.now() - this.#drawnAt > 250) this.#draw();
  }

  /** @param {Range} range */
  #selectRange(range) {
    this.#selected = range;
    this.#draw();
  }

  /** @param {{from: number, to: number}} axis @param {number} fraction */
  #seek({ from, to }, fraction) {
    this.#world.clock.look(Math.min(from + fraction * (to - from), this.#world.clock.now));
  }

  /** Returns the time range of the axis: the event's, or a fixed span that ends now or surrounds the displayed time. @param {Range} range */
  #timeRange(range) {
    const { clock, rumor } = this.#world;
    if (range === "This event" && rumor) {
      // Twice the time to the last delivery. Forwarding can continue a hundred times as long, which would flatten the curves.
      const times = this.#infections().map(({ at_ms }) => at_ms);
      const first = Math.min(rumor.at_ms, ...times);
      const span = Math.max(0.2, ...times.map((at) => at - first));
      return { from: first, to: first + span * 2, origin: first };
    }
    const span = SPANS[range] ?? SPAN_MS;
    const to = clock.live || span === SPAN_MS ? clock.now : Math.min(clock.now, clock.shown + span / 2);
    return { from: to - span, to, origin: null };
  }

  /** Returns all known deliveries of the selected event, regardless of the displayed time. */
  #infections() {
    const { rumor, latest } = this.#world;
    return rumor ? [...(latest.infections.get(rumor.id)?.values() ?? [])] : [];
  }

  #draw() {
    this.#drawnAt = performance.now();
    const { clock, history, rumor } = this.#world;
    this.#buttons.forEach((button) => set(button, "aria-pressed", String(button.textContent === this.#range)));
    for (const element of [this.#key, this.#plots[0].element, this.#buttons[3]]) element.hidden = !this.#showsSpread;
    // Traffic is counted once a second, which is far longer than an event takes.
    /** @type {Range} */
    const trafficRange = this.#range === "This event" ? "1 min" : this.#range;
    this.#axes = [this.#range, trafficRange, trafficRange].map((range) => this.#timeRange(range));
    const axes = this.#axes.map(({ from, to, origin }) => {
      const time = (/** @type {number} */ at) =>
        origin === null ? clockTime(at) : `${at < origin ? "−" : ""}${duration(Math.abs(at - origin))}`;
      return { from, to, shown: clock.shown, time };
    });
    const infections = this.#infections();
    const of = Math.max(infections.length, rumor?.addressed ?? addressed(this.#world));
    const { s, i, r, logistic } = sir(infections, of, Math.min(axes[0].to, clock.now));
    const rate = logistic ? `; dashed: logistic growth, r = ${logistic.rate.toFixed(0)} per second` : "";
    const integer = (/** @type {number} */ n) => String(Math.round(n));
    this.#plots[0].draw({
      ...axes[0],
      title: rumor ? `Nodes by infection state for ${rumor.name} ${rumor.payload}${rate}` : "No event yet",
      curves: [
        { name: "r", series: r, fill: true },
        { name: "i", series: i, fill: true },
        { name: "s", series: s },
        { name: "logistic", series: logistic?.curve ?? [] },
      ],
      unit: integer,
      most: of,
    });
    this.#plots[1].draw({
      ...axes[1],
      title: "Packets per second",
      curves: [{ name: "rate", series: steps(history.traffic, "packets"), fill: true }],
      unit: (n) => String(Number(n.toFixed(1))),
    });
    this.#plots[2].draw({
      ...axes[2],
      title: "Bytes per second",
      curves: [{ name: "rate", series: steps(history.traffic, "bytes"), fill: true }],
      unit: (n) => (n < 10 ? `${Number(n.toFixed(1))} B` : bytes(n).replace(".0 ", " ")),
    });
  }
}
