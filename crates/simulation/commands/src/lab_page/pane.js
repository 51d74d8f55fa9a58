// One run, with its stage, legend, outcome and chart.

import { h, say, set } from "../page/dom.js";
import { Chart } from "./chart.js";
import { hex } from "./fnv.js";
import { Legend } from "./legend.js";
import { load } from "./load.js";
import { isEndless, protocolOf, setupTitle } from "./protocols.js";
import { faultTimes } from "./settings.js";
import { Stage } from "./stage.js";
import { ExchangeStory, NoteStory } from "./story.js";
import { summarize, VIEWS } from "./views.js";

/** @import {Meter} from "../page/meter.js" */
/** @import {Scale} from "./chart.js" */
/** @import {Settings} from "./settings.js" */
/** @import {Snapshot} from "./snapshot.js" */
/** @import {Trace} from "./trace.js" */
/** @import {EdgeFile} from "./topology.js" */
/** @import {Transport} from "./transport.js" */
/** @import {Row} from "./views.js" */

const NO_RATES = "few and many updates are compared only for rumors that stop soon, without a topology or anti-entropy";
const CHURN = '"missed" counts only the nodes that were live from the start until the last of them got the item';

export class Pane {
  /** The run, or `null` until it has started. @type {Trace | null} */
  trace = null;
  /** The reason why the run failed, or empty. */
  error = "";
  /** Identifies the request of the current run. */
  #request = "";
  #abort = new AbortController();
  #view = VIEWS.epidemic;
  #setup = "";
  /** @type {Snapshot | null} */
  #snapshot = null;
  /** @type {ExchangeStory | NoteStory | null} */
  #story = null;
  #stage = new Stage();
  #legend = new Legend();
  #picture = h("div", { class: "picture" });
  #title = h("h2", {});
  #hash = h("code", { class: "hash", title: "Hash of all nodes' states at the end of each cycle" });
  #results = h("div", { class: "results" });
  #label = h("h3", {});
  #outcome = h("dl", { class: "outcome" });
  #caveat = h("p", { class: "caveat" });
  #command = h("code", { class: "command", tabindex: 0, title: "Equivalent command line", hidden: true });
  #chart;
  #transport;
  #meter;
  #sizes;

  /**
   * @param {Transport} transport
   * @param {Meter} meter
   * @param {() => void} onResize Called when the pane must be drawn again at another size.
   */
  constructor(transport, meter, onResize) {
    this.#transport = transport;
    this.#meter = meter;
    this.#chart = new Chart((at) => transport.seek(at));
    this.#sizes = new ResizeObserver(onResize);
    for (const { element } of [this.#stage, this.#chart]) this.#sizes.observe(element);
    const header = h("header", { class: "head" }, this.#title, this.#hash);
    const scene = h("div", { class: "run" }, header, this.#legend.element, this.#picture);
    const verdict = h("div", { class: "final" }, this.#label, this.#outcome);
    this.#results.append(verdict, this.#chart.element, this.#caveat, this.#command);
    this.element = h("section", { class: "pane" }, scene, this.#results);
  }

  /**
   * Starts the run at `url`, unless the pane already shows it.
   * @param {string} setup @param {string} url @param {EdgeFile | null} file The topology to send, if the run needs one.
   */
  show(setup, url, file) {
    const request = `${url} ${file?.version}`;
    if (request === this.#request) return;
    this.#request = request;
    this.#abort.abort();
    const { signal } = (this.#abort = new AbortController());
    this.#reset(setup);
    if (typeof file?.contents === "string") {
      this.error = file.contents;
      return;
    }
    const options = { signal, method: file ? "POST" : "GET", body: file?.contents };
    load(url, options, this.#meter, (trace) => (this.trace = trace)).then((error) => {
      if (!error || signal.aborted) return;
      this.#reset(setup);
      this.error = error;
    });
  }

  /** Removes the previous run, and prepares the view of `setup`. @param {string} setup */
  #reset(setup) {
    [this.trace, this.#snapshot, this.error] = [null, null, ""];
    const view = (this.#view = VIEWS[protocolOf(setup).view ?? "epidemic"]);
    this.#setup = setup;
    if (view.name === "exchange") this.#story = new ExchangeStory((direction) => this.#transport.step(direction));
    else this.#story = view.name === "detection" ? new NoteStory() : null;
    this.#picture.replaceChildren(this.#stage.element, ...(this.#story ? [this.#story.element] : []));
    set(this.element, "data-view", view.name);
    for (const part of [this.element, this.#stage.element]) set(part, "aria-label", setupTitle(setup));
    say(this.#title, setupTitle(setup));
    set(this.#results, "data-title", setupTitle(setup));
    set(this.#title, "title", setup);
    for (const part of [this.#hash, this.#label, this.#caveat, this.#command]) say(part, "");
    this.#showOutcome([]);
    this.#command.hidden = this.#chart.element.hidden = true;
    this.#stage.clear();
    this.#legend.clear();
    this.#chart.invalidate();
  }

  /** Replaces the rows of the outcome if they have changed. @param {Row[]} rows */
  #showOutcome(rows) {
    // The spaces separate the words when the text is copied.
    const texts = rows.map((row) => row.map((text) => `${text} `));
    if (texts.flat().join("") === this.#outcome.textContent) return;
    this.#outcome.replaceChildren(...texts.map(([label, value]) => h("div", {}, h("dt", {}, label), h("dd", {}, value))));
  }

  /** Stops the run and removes the pane. */
  close() {
    this.#abort.abort();
    this.#sizes.disconnect();
    this.element.remove();
  }

  /** Repaints the pane in the next frame, after the colours or the size have changed. */
  invalidate() {
    this.#stage.invalidate();
    this.#chart.invalidate();
  }

  /** @param {number} time @param {Scale} scale @param {Settings} settings */
  draw(time, scale, settings) {
    const [trace, view] = [this.trace, this.#view];
    if (!trace) return;
    const at = Math.min(time, trace.end);
    if (!this.#snapshot || at < this.#snapshot.at) this.#snapshot = trace.snapshotAt(at);
    const snapshot = this.#snapshot;
    snapshot.advance(trace, at);
    say(this.#hash, hex(trace.hashAt(snapshot)));
    set(this.#hash, "data-cycle", snapshot.cycle);
    say(this.#label, trace.outcome ? "Final result" : "");
    this.#showOutcome(summarize(view, trace, view.name === "average" || isEndless(this.#setup)));
    const lacksRates = settings.chart === "rates" && trace.outcome !== null && trace.rates.length === 0;
    const caveats = [...trace.caveats, trace.outcome?.final_residue !== undefined && CHURN, lacksRates && NO_RATES];
    say(this.#caveat, caveats.flatMap((caveat) => (caveat ? `Note: ${caveat.replaceAll("`", "")}.` : [])).join(" "));
    say(this.#command, trace.command);
    set(this.#command, "hidden", trace.command === "");
    // The bars of the rates and the tables of an exchange take the place of the chart.
    const hasRates = settings.chart === "rates" && !lacksRates;
    set(this.#chart.element, "hidden", hasRates || (view.name === "exchange" && !settings.chart));
    this.#legend.draw(trace, view, snapshot);
    this.#story?.draw(trace, at);
    this.#stage.draw({ trace, view, snapshot, byInfection: settings.layout === "infection", cut: faultTimes(settings).cut });
    const chart = settings.chart === "states" || settings.chart === "messages" ? settings.chart : view.chart;
    // Logistic growth assumes a fixed population, in which every informed node contacts random peers.
    const hasChurn = parseFloat(settings.churn) > 0;
    const isLogistic = view.name === "epidemic" && !hasChurn && !trace.topology && !protocolOf(this.#setup).sendLoop;
    this.#chart.draw(trace, { chart, isLogistic }, at, scale);
  }
}
