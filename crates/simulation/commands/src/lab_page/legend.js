// The legend of a pane, with the number of nodes in each state.

import { h, say } from "../page/dom.js";

/** @import {Snapshot} from "./snapshot.js" */
/** @import {Trace} from "./trace.js" */
/** @import {View} from "./views.js" */

/** The CSS class of each state. */
const STATE_CLASSES = ["s", "i", "r", "x"];

export class Legend {
  element = h("ul", { class: "facts states", "aria-label": "Legend" });
  #classes = "";

  clear() {
    this.#show([]);
  }

  /** @param {Trace} trace @param {View} view @param {Snapshot} snapshot */
  draw({ cycles, topology }, view, { counts, cycle, maxTraffic }) {
    const labels = [...view.states, "crashed"];
    const states = labels.map((label, state) => [STATE_CLASSES[state], label && `${label}: ${counts[state]}`]);
    const { one_in } = cycles[Math.min(cycle + 1, cycles.length - 1)];
    const { average } = cycles[cycle];
    this.#show([
      ...states,
      ["m", one_in > 1 ? `1 in ${one_in} packets` : "packet"],
      ["arrow", view.arrows ?? ""],
      ["edge", view.edges && cycles[0].edges ? view.edges : ""],
      ["link", topology ? `widest link: ${maxTraffic} messages` : ""],
      ["mean", average === undefined ? "" : `true average ${average.toFixed(1)}`],
    ]);
  }

  /** @param {string[][]} entries Pairs of a class and a text. Those without a text are omitted. */
  #show(entries) {
    const shown = entries.filter(([, text]) => text);
    const classes = shown.map(([name]) => name).join();
    if (classes !== this.#classes) this.element.replaceChildren(...shown.map(([name]) => h("li", { class: name })));
    this.#classes = classes;
    shown.forEach(([, text], i) => say(this.element.children[i], text));
  }
}
