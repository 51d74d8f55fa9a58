// Streams a run from the server.

import { Trace } from "./trace.js";

/** @import {Meter} from "../page/meter.js" */

/** The time for which lines are processed before the browser may draw a frame, in milliseconds. */
const FRAME_BUDGET_MS = 8;

/**
 * @param {string} url
 * @param {RequestInit & {signal: AbortSignal}} request
 * @param {Meter} meter
 * @param {(trace: Trace) => void} onStart Called with the trace once it has cycle 0. The trace keeps growing.
 * @returns {Promise<string>} An error message, or an empty string if the run completed or was aborted.
 */
export async function load(url, request, meter, onStart) {
  try {
    const response = await fetch(url, request);
    if (!response.ok || !response.body) {
      const problem = await response.json().catch(() => ({}));
      return problem.detail ?? `the server returned HTTP ${response.status}`;
    }
    /** @type {Trace | undefined} */
    let trace;
    let deadline = performance.now() + FRAME_BUDGET_MS;
    for await (const text of lines(response.body)) {
      if (request.signal.aborted) return "";
      trace = meter.spend(() => applyLine(trace, JSON.parse(text)));
      if (trace.cycles.length === 1 && !trace.outcome) onStart(trace);
      if (performance.now() < deadline) continue;
      // Waiting keeps the page responsive, and slows the server down through backpressure.
      await new Promise((next) => (document.hidden ? setTimeout(next) : requestAnimationFrame(next)));
      deadline = performance.now() + FRAME_BUDGET_MS;
    }
    return trace?.outcome ? "" : "the run ended unexpectedly";
  } catch {
    return request.signal.aborted ? "" : "cannot reach the server: start it, and reload this page";
  }
}

/** @param {Trace | undefined} trace @param {any} line The head, a cycle or the outcome. */
function applyLine(trace, line) {
  if (!trace) return new Trace(line);
  if (line.caveats) trace.caveats = line.caveats;
  if (line.rates) trace.rates = line.rates;
  if (line.outcome) trace.outcome = line.outcome;
  else trace.add(line);
  return trace;
}

/** @param {ReadableStream<Uint8Array>} body */
async function* lines(body) {
  const reader = body.pipeThrough(/** @type {any} */ (new TextDecoderStream())).getReader();
  let partial = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const complete = (partial + value).split("\n");
    partial = complete.pop() ?? "";
    yield* complete;
  }
}
