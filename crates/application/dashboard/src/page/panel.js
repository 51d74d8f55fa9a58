// The panel of the selected node: its status and details and, in the demo, the fault injection buttons.

import { actions } from "./actions.js";
import { request } from "./ask.js";
import { since, STATUSES } from "./consensus.js";
import { byId, h, say } from "./dom.js";
import { Details } from "./inside.js";
import { duration, figure } from "./words.js";

/** @import {World} from "./world.js" */

/** The interval at which the selected node's details are fetched. */
const POLL_MS = 1_000;

export class Panel {
  #world;
  #panel = byId("panel");
  #side = byId("side");
  #onClose;
  #title = h("h2", {});
  #facts = h("dl", { class: "facts" });
  #actions = h("div", { class: "actions" });
  #details = new Details();
  /** @type {string | null} */
  #openNode = null;
  #polledAt = 0;
  #rendered = "";

  /**
   * @param {World} world
   * @param {(name: string | null) => void} onClose Called with the node whose panel was closed.
   */
  constructor(world, onClose) {
    this.#world = world;
    this.#onClose = onClose;
    const close = h("button", { type: "button", class: "quiet close", "aria-label": "Close", click: () => this.close() }, "✕");
    this.#panel.append(h("header", {}, this.#title, close), this.#facts, this.#actions, this.#details.element);
  }

  close() {
    const { node } = this.#world;
    if (!node) return;
    this.#world.chooseNode(null);
    this.#onClose(node);
  }

  update() {
    const { node: name, moment } = this.#world;
    const node = name ? moment.nodes.get(name) : undefined;
    this.#panel.hidden = !node;
    this.#side.classList.toggle("behind", !!node);
    if (!node) {
      this.#openNode = null;
      return;
    }
    if (this.#openNode !== node.name) this.#openPanel(node.name);
    // The buttons act on the present. They are replaced only when they change, because that loses a click in progress.
    const current = this.#world.latest.nodes.get(node.name) ?? node;
    const rendered = JSON.stringify([current, this.#world.demo]);
    if (rendered !== this.#rendered) {
      this.#rendered = rendered;
      const options = { partitions: true, onAction: () => (this.#polledAt = performance.now()) };
      this.#actions.replaceChildren(...(this.#world.demo ? actions(current, this.#world, options) : []));
    }
    this.#updateFacts();
  }

  frame() {
    if (!this.#openNode || performance.now() - this.#polledAt < POLL_MS) return;
    this.#polledAt = performance.now();
    const node = this.#world.latest.nodes.get(this.#openNode);
    if (node?.watched && ["runs", "cut"].includes(node.runs)) this.#loadDetails(this.#openNode);
    this.#updateFacts();
  }

  /** @param {string} name */
  #openPanel(name) {
    this.#openNode = name;
    this.#polledAt = 0;
    say(this.#title, name);
    this.#panel.scrollTop = 0;
  }

  /** Updates the node's status among its peers, its address, its gauges and its details. */
  #updateFacts() {
    const node = this.#openNode ? this.#world.moment.nodes.get(this.#openNode) : undefined;
    if (!node) return;
    const seen = this.#world.seen(node.name);
    const statuses = STATUSES.filter((status) => seen.by[status] > 0).map((status) =>
      h("span", { class: `says ${status}` }, `${status} ${seen.by[status]}`),
    );
    const facts = /** @type {[string, (string | Element)[]][]} */ ([
      ["Seen by peers as", statuses.length > 0 ? statuses : ["unknown"]],
      ["In this state for", [duration(this.#world.clock.shown - since(this.#world.moment, node.name, seen.shown))]],
      ["Incarnation", [String(seen.incarnation)]],
      ["Address", [node.address]],
    ]);
    for (const { number, group, nodes } of this.#world.moment.kept) {
      const { own = null, average = null } = nodes[node.name] ?? {};
      const content = [own !== null && figure(own), average !== null && `cluster average ${figure(average)}`];
      facts.push([[number, group].filter(Boolean).join(" of "), [content.filter(Boolean).join(", ") || "no value"]]);
    }
    if (node.zone) facts.push(["Zone", [node.zone]]);
    if (node.runs !== "runs") facts.push(["Actual state", [node.runs === "cut" ? "partitioned" : node.runs]]);
    if (seen.accusers.length > 0) facts.push(["Suspected by", [seen.accusers.join(", ")]]);
    this.#facts.replaceChildren(...facts.map(([term, values]) => h("div", {}, h("dt", {}, term), h("dd", {}, ...values))));
    this.#facts.hidden = !this.#world.isRecorded;
    this.#details.update(node, this.#world);
  }

  /** @param {string} name */
  async #loadDetails(name) {
    const { data } = await request(`/v1/nodes/${encodeURIComponent(name)}`);
    if (data) this.#world.onSample(`node ${name}`, data);
  }
}
