// The time that all panes show, in microseconds.

import { CYCLE } from "./snapshot.js";

/** The maximum time by which one frame advances playback, in milliseconds. It prevents a jump after the tab was hidden. */
const MAX_FRAME_MS = 100;

export class Playhead {
  at = 0;
  playing = true;
  /** In cycles per second. */
  speed = 1;
  #lastFrame = 0;

  /** Pauses at a time. @param {number} at */
  seek(at) {
    this.playing = false;
    this.at = Math.max(0, Math.round(at));
  }

  /**
   * Pauses at the next or the previous stop. If there is none, the end of a cycle serves as one.
   * @param {1 | -1} direction
   * @param {number[]} stops In ascending order.
   */
  step(direction, stops) {
    const stop = direction > 0 ? stops.find((stop) => stop > this.at) : stops.findLast((stop) => stop < this.at);
    this.seek(stop ?? CYCLE * (direction > 0 ? Math.floor(this.at / CYCLE) + 1 : Math.ceil(this.at / CYCLE) - 1));
  }

  /**
   * @param {number} frame The timestamp of the animation frame, in milliseconds.
   * @param {number} end The time up to which the runs are loaded.
   */
  tick(frame, end) {
    const elapsed = Math.min(frame - this.#lastFrame, MAX_FRAME_MS);
    this.#lastFrame = frame;
    if (this.playing) this.at = Math.min(this.at + elapsed * 1_000 * this.speed, Math.max(end, 0));
  }
}
