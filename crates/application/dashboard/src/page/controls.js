// The demo's controls, each with the equivalent command for real agents.

import { actions } from "./actions.js";
import * as commands from "./commands.js";
import { byId, h, say, set } from "./dom.js";
import { attempt, execute, notify } from "./notice.js";
import { shorten } from "./words.js";
import { fullKey } from "./write.js";

/** @import {Way} from "./commands.js" */
/** @import {World} from "./world.js" */

const SHARED_KEY = "Shared key: write on both sides of a partition.";

export class Controls {
  #world;
  #card = byId("controls");
  #node = h("select", { id: "control-at" });
  #actions = h("div");
  /** The node for which `#actions` was rendered, as JSON. */
  #actionsKey = "";
  #event = h("input", { id: "control-event", value: "deploy", required: true, spellcheck: "false" });
  #payload = h("input", { id: "control-payload", value: "v2", spellcheck: "false" });
  #key = h("input", { id: "control-key", value: "app/version", required: true, spellcheck: "false" });
  #value = h("input", { id: "control-value", value: "v2", spellcheck: "false" });
  #direction = h(
    "select",
    { id: "control-way" },
    h("option", { value: "both" }, "both directions"),
    h("option", { value: "in" }, "inbound only"),
    h("option", { value: "out" }, "outbound only"),
  );
  #scope = h("p", { id: "control-scope", class: "soft small hint" });
  #picked = h("p", { class: "soft small" });
  #loss = h("input", { id: "control-loss", type: "range", min: 0, max: 60, step: 1, value: 0 });
  #lossOutput = h("output", { for: "control-loss" });
  #commands = { event: commandBox(), state: commandBox(), cut: commandBox(), loss: commandBox() };
  #healButton = button("Heal all", () => this.#heal());
  #writeForm;
  #namesKey = "";

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    const note = h("p", { class: "soft small" }, "Each $ command does the same to real agents.");
    const faults = h("div", { class: "faults" }, labelled("Node", this.#node), this.#actions);
    const send = h(
      "form",
      { submit: (/** @type {Event} */ e) => this.#sendEvent(e) },
      h("div", { class: "row" }, labelled("Event", this.#event), labelled("Payload", this.#payload), button("Send")),
      this.#commands.event,
    );
    this.#writeForm = h(
      "form",
      { submit: (/** @type {Event} */ e) => this.#writeKey(e) },
      h("div", { class: "row" }, labelled("Key", this.#key), labelled("Value", this.#value), button("Write")),
      this.#scope,
      this.#commands.state,
    );
    const cut = h(
      "form",
      { submit: (/** @type {Event} */ e) => this.#partition(e) },
      this.#picked,
      h("div", { class: "row" }, labelled("Block traffic", this.#direction), button("Apply"), this.#healButton),
      this.#commands.cut,
      h("p", { class: "soft small hint" }, "For agents that bind 127.1.0.1, 127.1.0.2 and so on."),
    );
    const slider = h("div", { class: "row" }, labelled("Packet loss", this.#loss), this.#lossOutput);
    const loss = h("form", {}, slider, this.#commands.loss);
    this.#commands.loss.title = "Makes Linux drop packets on the loopback interface. To undo it: tc qdisc del dev lo root";
    this.#healButton.title = commands.HEAL;
    this.#loss.addEventListener("change", () => this.#setLoss());
    this.#card.append(h("h2", {}, "Controls"), note, faults, send, this.#writeForm, cut, loss);
    this.#card.addEventListener("input", () => this.#updateCommands());
  }

  update() {
    const { demo, names, moment } = this.#world;
    this.#card.hidden = !demo;
    if (!demo) return;
    this.#writeForm.hidden = moment.partial;
    if (this.#namesKey !== names.join()) {
      this.#namesKey = names.join();
      const previous = this.#node.value;
      this.#node.replaceChildren(...names.map((name) => h("option", { value: name }, name)));
      if (names.includes(previous)) this.#node.value = previous;
    }
    if (document.activeElement !== this.#loss) this.#loss.value = String(moment.loss);
    this.#updateCommands();
  }

  /** Renders the buttons that apply to the chosen node. If one has the focus, it passes to the button in its place. */
  #updateActions() {
    const node = this.#world.latest.nodes.get(this.#node.value);
    const key = JSON.stringify(node);
    if (!node || key === this.#actionsKey) return;
    this.#actionsKey = key;
    const buttons = () => [...this.#actions.querySelectorAll("button")];
    const focused = buttons().findIndex((button) => button === document.activeElement);
    this.#actions.replaceChildren(...actions(node, this.#world));
    if (focused >= 0) (buttons()[focused] ?? buttons()[0]).focus({ preventScroll: true });
  }

  /** Returns the nodes to partition: the multiple selection, or else the node whose panel is open or that the list shows. */
  #targets() {
    const { picked, node, names, moment } = this.#world;
    const selected = picked.size > 0 ? names.filter((name) => picked.has(name)) : [node ?? this.#node.value];
    return selected.flatMap((name) => moment.nodes.get(name) ?? []);
  }

  #updateCommands() {
    const at = this.#node.value;
    const direction = /** @type {Way} */ (this.#direction.value);
    const targets = this.#targets();
    this.#updateActions();
    say(this.#picked, `Partition ${targets.map(({ name }) => name).join(", ")}. Shift-click or Shift-Enter picks nodes.`);
    say(this.#scope, this.#key.value.includes("/") ? SHARED_KEY : `${at}'s own key, which cannot conflict. To share one, enter namespace/key.`);
    say(this.#commands.event, commands.event(at, this.#event.value, this.#payload.value));
    say(this.#commands.state, commands.write(at, this.#key.value, this.#value.value));
    say(this.#commands.cut, targets.length > 0 ? commands.cut(targets, direction) : "");
    say(this.#commands.loss, commands.loss(Number(this.#loss.value)));
    say(this.#lossOutput, `${this.#loss.value} %`);
    this.#commands.event.hidden = this.#event.value === "";
    this.#commands.state.hidden = this.#key.value === "";
    this.#commands.cut.hidden = targets.length === 0;
    this.#commands.loss.hidden = this.#loss.value === "0";
  }

  /** @param {Event} submit */
  async #sendEvent(submit) {
    submit.preventDefault();
    this.#world.clearResult();
    const at = this.#node.value;
    const body = { name: this.#event.value, payload: this.#payload.value };
    const sent = await attempt("send the event", { path: `/v1/events?at=${encodeURIComponent(at)}`, body });
    if (!sent) return;
    this.#world.onEventSent(sent.id);
    notify(`${at} sent the event ${shorten(sent.name)}${this.#partitionNote(at)}`);
  }

  /** @param {Event} submit */
  async #writeKey(submit) {
    submit.preventDefault();
    this.#world.clearResult();
    const at = this.#node.value;
    const [first, ...rest] = this.#key.value.split("/").map(encodeURIComponent);
    const name = rest.length > 0 ? rest.join("%2F") : first;
    // These cannot be segments of a URL's path.
    if ([first, name].some((part) => ["", ".", ".."].includes(part))) {
      return notify("cannot write the key: enter a name, or namespace/name", "failed");
    }
    const key = rest.length > 0 ? `namespaces/${first}/${name}` : `keys/${name}`;
    const path = `/v1/state/${key}?at=${encodeURIComponent(at)}`;
    const written = await attempt("write the key", { method: "PUT", path, body: { value: this.#value.value } });
    if (!written) return;
    this.#world.onWrite({ written });
    this.#world.chooseLayer("write");
    notify(`${at} wrote the key ${shorten(fullKey(written))}${this.#partitionNote(at)}`);
  }

  /** @param {string} name */
  #partitionNote(name) {
    return this.#world.latest.nodes.get(name)?.runs === "cut" ? " inside a partition" : "";
  }

  /** @param {Event} submit */
  #partition(submit) {
    submit.preventDefault();
    const nodes = this.#targets().map(({ name }) => name);
    this.#world.showPresent();
    execute("cut", { nodes, way: this.#direction.value });
  }

  #heal() {
    this.#world.picked.clear();
    this.#world.revision += 1;
    this.#world.clock.goLive();
    // This ends a scene, but its key stays on display.
    if (this.#world.shows("write")) this.#world.chooseLayer("write");
    execute("heal", {});
  }

  #setLoss() {
    this.#world.clock.goLive();
    execute("loss", { percent: Number(this.#loss.value) });
  }
}

function commandBox() {
  return h("code", { class: "command", tabindex: 0, "aria-label": "Equivalent command" });
}

/** @param {string} text @param {() => void} [onClick] Without it, the button submits its form. */
function button(text, onClick) {
  return onClick ? h("button", { type: "button", click: onClick }, text) : h("button", { type: "submit" }, text);
}

/** @param {string} text @param {HTMLInputElement | HTMLSelectElement} field */
function labelled(text, field) {
  const label = h("label", { for: field.id }, text, field);
  set(label, "class", "field");
  return label;
}
