// The timeline: a slider over the last five minutes, with controls for replay.

import { byId, h, say, set } from "./dom.js";
import { SPAN_MS } from "./history.js";
import { ink, sharpen } from "./ink.js";
import { clockTime, duration } from "./words.js";

/** @import {World} from "./world.js" */

const HEIGHT = 34;
const STEP_MS = 50;
const SPEEDS = [1, 1 / 4, 1 / 40, 1 / 400, 1 / 4_000];

/** @param {number} speed */
const speedLabel = (speed) => (speed === 1 ? "real time" : `${Math.round(1 / speed)}× slower`);

export class Timeline {
  #world;
  #live = h("button", { type: "button", class: "live" }, "● Live");
  #play = h("button", { type: "button", class: "quiet play" }, "▶");
  #speed = h("select", { "aria-label": "Speed" }, ...SPEEDS.map((speed) => h("option", { value: speed }, speedLabel(speed))));
  /** The speed that the replay of an event has chosen for itself. */
  #otherSpeed = this.#speed.appendChild(h("option", { hidden: true }));
  #time = h("output", { class: "time" });
  #canvas = h("canvas", { "aria-hidden": "true" });
  #range = h("input", {
    type: "range",
    min: -SPAN_MS,
    max: 0,
    step: STEP_MS,
    value: 0,
    "aria-label": "Displayed time, relative to now",
  });
  /** Covers the part of the track that precedes the page's record. */
  #unrecorded = h("p", { class: "unrecorded" });
  #track = h("div", { class: "track" }, this.#canvas, this.#unrecorded, this.#range);
  #drawnAt = 0;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    const { clock } = world;
    byId("timeline").append(this.#live, this.#play, this.#speed, this.#track, this.#time);
    this.#live.addEventListener("click", () => clock.goLive());
    this.#play.addEventListener("click", () => {
      if (clock.live) clock.look(Math.max(clock.now - 10_000, world.recordedFrom), Number(this.#speed.value));
      else clock.speed = clock.speed === 0 ? Number(this.#speed.value) : 0;
      world.revision += 1;
    });
    this.#speed.addEventListener("change", () => {
      if (clock.speed > 0) clock.speed = Number(this.#speed.value);
    });
    // The slider's value is relative to the present, which has moved on since it was set.
    this.#range.addEventListener("keydown", () => (this.#range.value = String(clock.live ? 0 : clock.shown - clock.now)));
    this.#range.addEventListener("input", () => {
      const back = Number(this.#range.value);
      if (back === 0) clock.goLive();
      else clock.look(Math.max(clock.now + back, world.recordedFrom));
      this.#range.value = String(clock.shown - clock.now);
      world.revision += 1;
    });
  }

  update() {
    this.#draw();
  }

  frame() {
    if (performance.now() - this.#drawnAt > 500) this.#draw();
  }

  #draw() {
    this.#drawnAt = performance.now();
    const { clock } = this.#world;
    const playing = !clock.live && clock.speed > 0;
    set(this.#live, "aria-pressed", String(clock.live));
    say(this.#play, playing ? "❚❚" : "▶");
    set(this.#play, "aria-label", playing ? "Pause playback" : clock.live ? "Play the last ten seconds" : "Play from here");
    if (playing) {
      this.#otherSpeed.value = String(clock.speed);
      say(this.#otherSpeed, speedLabel(clock.speed));
      this.#speed.value = String(clock.speed);
    } else if (clock.live && this.#otherSpeed.selected) this.#speed.selectedIndex = 0;
    const back = clock.now - clock.shown;
    if (document.activeElement !== this.#range || playing || clock.live) this.#range.value = String(-back);
    const text = clock.live ? clockTime(clock.shown) : `${clockTime(clock.shown)}, ${duration(back)} ago`;
    say(this.#time, this.#world.known ? text : "");
    set(this.#range, "aria-valuetext", clock.live ? "now" : `${duration(back)} ago`);
    const { known, recordedFrom } = this.#world;
    const unrecorded = known ? 1 - (clock.now - recordedFrom) / SPAN_MS : 0;
    this.#unrecorded.hidden = unrecorded <= 0;
    this.#unrecorded.style.width = `${(100 * unrecorded).toFixed(1)}%`;
    say(this.#unrecorded, `not recorded: this page's record begins at ${clockTime(recordedFrom)}`);
    this.#drawTrack();
  }

  /** Draws the packet rate, and markers for events, suspicions and deaths. */
  #drawTrack() {
    const { clock, history } = this.#world;
    const width = this.#track.clientWidth;
    const context = sharpen(this.#canvas, width, HEIGHT);
    const x = (/** @type {number} */ at) => width * (1 - (clock.now - at) / SPAN_MS);
    const maxPackets = Math.max(1, ...history.traffic.map(({ packets }) => packets));
    context.fillStyle = ink("line");
    const bar = (width * 1_000) / SPAN_MS;
    for (const { at_ms, packets } of history.traffic) {
      const height = (packets / maxPackets) * (HEIGHT - 12);
      context.fillRect(x(at_ms) - bar, HEIGHT - 4 - height, bar + 0.5, height);
    }
    let last = -1;
    for (const item of history.items) {
      const marker =
        item.kind === "event" && item.via === null
          ? "event"
          : item.kind === "dead"
            ? "dead"
            : item.kind === "suspect"
              ? "suspect"
              : null;
      const at = Math.round(x(item.at_ms));
      if (!marker || (at === last && marker !== "event")) continue;
      last = at;
      context.fillStyle = ink(marker);
      if (marker === "event") context.fillRect(at - 1, 2, 2, HEIGHT - 6);
      else context.fillRect(at - 1, 2, 2, 7);
    }
  }
}
