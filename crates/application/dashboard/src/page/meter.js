// Measures the script time of each frame, and publishes it through the Performance API as the measure `script`.

/** The number of measures after which they are cleared: ten seconds at 60 frames per second. */
const MAX_MEASURES = 600;

export class Meter {
  #spent = 0;
  #frames = 0;

  /**
   * Runs `work`, and adds its duration to the current frame.
   * @template T
   * @param {() => T} work
   * @returns {T}
   */
  spend(work) {
    const start = performance.now();
    try {
      return work();
    } finally {
      this.#spent += performance.now() - start;
    }
  }

  /** Ends the current frame and records its measure. */
  frame() {
    this.#frames += 1;
    if (this.#frames % MAX_MEASURES === 0) performance.clearMeasures("script");
    performance.measure("script", { start: performance.now() - this.#spent, duration: this.#spent });
    this.#spent = 0;
  }
}
