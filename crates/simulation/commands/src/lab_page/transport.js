// The playback controls: play, pause, step, speed and the timeline.

import { byId, h, say, set } from "../page/dom.js";
import { ink, sharpen } from "../page/ink.js";
import { CYCLE } from "./snapshot.js";

/** @import {Playhead} from "./playhead.js" */
/** @import {Faults} from "./settings.js" */

/** The label and the cycles per second of each speed. */
const SPEEDS = [
  ["1/50×", "0.02"],
  ["1/20×", "0.05"],
  ["1/8×", "0.125"],
  ["1/4×", "0.25"],
  ["1/2×", "0.5"],
  ["1×", "1"],
  ["2×", "2"],
  ["4×", "4"],
  ["8×", "8"],
];
const TRACK_HEIGHT = 34;

export class Transport {
  #playhead;
  #onChange;
  #end = 0;
  /** The times at which a step pauses. @type {number[]} */
  #stops = [];
  /** The inputs of the track's last painting. */
  #painted = "";
  #play = h("button", { type: "button", class: "quiet play", title: "Play or pause (space)" }, "▶");
  #back = h("button", { type: "button", class: "quiet play", "aria-label": "Step back", title: "Step back (←)" }, "◀❙");
  #forward = h("button", { type: "button", class: "quiet play", "aria-label": "Step", title: "Step (→)" }, "❙▶");
  #speed = h("select", { "aria-label": "Speed" }, ...SPEEDS.map(([label, value]) => h("option", { value }, label)));
  #canvas = h("canvas", { "aria-hidden": "true" });
  #range = h("input", { type: "range", min: 0, max: 1, step: CYCLE / 20, value: 0, "aria-label": "Time shown" });
  #track = h("div", { class: "track" }, this.#canvas, this.#range);
  #time = h("output", { class: "time", "aria-live": "off" });

  /**
   * @param {Playhead} playhead
   * @param {() => void} onChange Called after the user plays, pauses, seeks or changes the speed.
   */
  constructor(playhead, onChange) {
    this.#playhead = playhead;
    this.#onChange = onChange;
    byId("transport").append(this.#back, this.#play, this.#forward, this.#speed, this.#track, this.#time);
    this.#play.addEventListener("click", () => this.#toggle());
    this.#back.addEventListener("click", () => this.step(-1));
    this.#forward.addEventListener("click", () => this.step(1));
    this.#speed.addEventListener("change", () => {
      playhead.speed = Number(this.#speed.value);
      onChange();
    });
    this.#range.addEventListener("input", () => this.seek(Number(this.#range.value)));
    window.addEventListener("keydown", (event) => this.#onKey(event));
  }

  /** @param {1 | -1} direction */
  step(direction) {
    this.#playhead.at = Math.min(this.#playhead.at, this.#end);
    this.#playhead.step(direction, this.#stops);
    this.seek(Math.min(this.#playhead.at, this.#end));
  }

  /** @param {number} at */
  seek(at) {
    this.#playhead.seek(at);
    this.#onChange();
  }

  /** Pauses or plays. At the end of the runs, it plays them from the start. Without a run, it does nothing. */
  #toggle() {
    if (this.#end === 0) return;
    const playhead = this.#playhead;
    const hasEnded = playhead.at >= this.#end;
    if (hasEnded) playhead.at = 0;
    playhead.playing = hasEnded || !playhead.playing;
    this.#onChange();
  }

  /** Handles the shortcuts, unless the focused element uses the key itself. @param {KeyboardEvent} event */
  #onKey(event) {
    const isIn = (/** @type {string} */ selector) => event.target instanceof Element && event.target.matches(selector);
    if (event.altKey || event.ctrlKey || event.metaKey || isIn("input, select, .command")) return;
    if (event.key === " " && !isIn("button")) this.#toggle();
    else if (event.key === "ArrowRight") this.step(1);
    else if (event.key === "ArrowLeft") this.step(-1);
    else return;
    event.preventDefault();
  }

  /**
   * @param {number} end The end of the longest run.
   * @param {number[]} stops The times at which a step pauses instead of at the end of a cycle, in ascending order.
   * @param {Faults} faults
   */
  draw(end, stops, faults) {
    [this.#end, this.#stops] = [end, stops];
    const { at, playing, speed } = this.#playhead;
    const isMoving = playing && at < end;
    say(this.#play, isMoving ? "❚❚" : "▶");
    set(this.#play, "aria-label", isMoving ? "Pause" : "Play");
    if (![...this.#speed.options].some(({ value }) => value === String(speed))) {
      this.#speed.append(h("option", { value: speed }, `${speed}×`));
    }
    if (document.activeElement !== this.#speed) this.#speed.value = String(speed);
    set(this.#range, "max", end);
    if (document.activeElement !== this.#range || isMoving) this.#range.value = String(at);
    const text = `cycle ${(Math.min(at, end) / CYCLE).toFixed(2)}`;
    set(this.#range, "aria-valuetext", text);
    say(this.#time, text);
    this.#paintTrack(faults);
  }

  /** Marks the cycles and the faults. @param {Faults} faults */
  #paintTrack({ crash, cut }) {
    const width = this.#track.clientWidth;
    const inputs = [width, this.#end, crash, cut, ink("line"), window.devicePixelRatio].join();
    if (inputs === this.#painted) return;
    this.#painted = inputs;
    const context = sharpen(this.#canvas, width, TRACK_HEIGHT);
    const x = (/** @type {number} */ at) => (this.#end > 0 ? (width * at) / this.#end : 0);
    context.fillStyle = ink("line");
    for (let at = 0; at <= this.#end; at += CYCLE) context.fillRect(x(at), TRACK_HEIGHT - 8, 1, 6);
    context.fillStyle = ink("dead");
    if (crash !== null && crash <= this.#end) context.fillRect(x(crash) - 1, 6, 2, TRACK_HEIGHT - 10);
    context.globalAlpha = 0.3;
    if (cut) context.fillRect(x(cut[0]), 10, x(cut[1]) - x(cut[0]), TRACK_HEIGHT - 18);
    context.globalAlpha = 1;
  }
}
