// The displayed time: either the present, or a point in the last five minutes that is paused or being replayed.
//
// All animation is a function of this time, so a replay shows packets where they were, and can slow down a fast event.

export class Clock {
  /** The server's clock minus the browser's, in milliseconds. */
  #offset = -Infinity;
  /** The displayed time during a replay, or null when live. @type {number | null} */
  #past = null;
  /** The replay speed: 0 is paused, 1 is real time. */
  speed = 0;
  /** The time at which the replay ends and the clock returns to live. */
  #until = Infinity;
  #lastFrame = 0;

  /**
   * Corrects the clock as far as a timestamp of the server proves it wrong. A slow response proves little.
   * @param {number} at_ms A time that has passed.
   * @param {number} [maxAgeMs] How long ago that was at most.
   */
  observe(at_ms, maxAgeMs = Infinity) {
    const lowest = at_ms - Date.now();
    this.#offset = Math.min(Math.max(this.#offset, lowest), lowest + maxAgeMs);
  }

  /** The server's current time. */
  get now() {
    return Date.now() + (Number.isFinite(this.#offset) ? this.#offset : 0);
  }

  get live() {
    return this.#past === null;
  }

  /** Whether a replay with a fixed end is shown, such as that of an event. */
  get isInExcerpt() {
    return !this.live && this.#until < Infinity;
  }

  /** The displayed time. */
  get shown() {
    return this.#past ?? this.now;
  }

  /**
   * Displays the time `at`, and replays from there at `speed` up to `until`.
   * @param {number} at
   * @param {number} speed
   * @param {number} until
   */
  look(at, speed = 0, until = Infinity) {
    this.#past = at;
    this.speed = speed;
    this.#until = until;
  }

  goLive() {
    this.#past = null;
    this.speed = 0;
  }

  /**
   * Advances the replay, and returns to live at its end.
   * @param {number} frame The browser's timestamp of this frame.
   */
  tick(frame) {
    const elapsed = Math.min(frame - this.#lastFrame, 100);
    this.#lastFrame = frame;
    if (this.#past === null) return;
    this.#past += elapsed * this.speed;
    if (this.#past >= Math.min(this.now, this.#until)) this.goLive();
  }
}
