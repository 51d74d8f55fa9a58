// The demo's scenes: a button that plays each, and the caption, timing and result of the current one.

import { byId, h, say, set } from "./dom.js";
import { attempt } from "./notice.js";

/** @import {Caption, Scene} from "./types.js" */
/** @import {World} from "./world.js" */

/** The symbol and the word for each state of a scene, by CSS class. */
const STATES = { kept: ["✓", "passed"], missed: ["✗", "did not pass"], running: ["▶", "running"], unplayed: ["▷", "not played"] };

export class Scenes {
  #world;
  #section = byId("scenes");
  #list = h("ol");
  #caption = h("div", { class: "scene-caption", "aria-live": "polite" });
  #rendered = "";

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    this.#section.append(this.#list, this.#caption);
  }

  update() {
    const { demo, caption, scenes: results, steps } = this.#world;
    this.#section.hidden = !demo;
    if (!demo) return;
    const shown = caption && (results.get(caption.step) ?? caption);
    // The buttons are updated in place, so that they keep the keyboard focus.
    for (const [i, step] of steps.entries()) {
      const isShown = step === shown?.step;
      updateButton(this.#button(i), { step, scene: isShown ? shown : results.get(step), isShown });
    }
    while (this.#list.children.length > steps.length) this.#list.lastElementChild?.remove();
    const rendered = JSON.stringify(shown && [shown.step, shown.preparation, timing(shown), "seen" in shown && shown.seen]);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    set(this.#caption, "data-scene", shown?.step);
    this.#caption.replaceChildren(...(shown ? describe(shown) : instructions()));
    this.#centreCurrentButton();
  }

  /** On a narrow screen the buttons scroll sideways. */
  #centreCurrentButton() {
    const button = this.#list.querySelector("[aria-current]")?.getBoundingClientRect();
    const list = this.#list.getBoundingClientRect();
    if (button) this.#list.scrollLeft += button.left - list.left - (list.width - button.width) / 2;
  }

  /** Returns the button at this position, and creates it if necessary. @param {number} index */
  #button(index) {
    const existing = this.#list.children[index]?.firstElementChild;
    if (existing) return existing;
    const button = h("button", { type: "button" }, h("span", { class: "verdict" }), " ", h("span"));
    button.addEventListener("click", () => this.#play(this.#world.steps[index]));
    this.#list.append(h("li", {}, button));
    return button;
  }

  /** @param {string} step */
  #play(step) {
    this.#world.clock.goLive();
    this.#world.picked.clear();
    this.#world.followScene();
    attempt("play the scene", { path: "/v1/demo/play", body: { step } });
  }
}

/** @param {Caption | Scene} scene */
const stateOf = (scene) => ("ok" in scene ? (scene.ok ? "kept" : "missed") : "running");

/** @param {Element} button @param {{step: string, scene?: Caption | Scene, isShown: boolean}} content */
function updateButton(button, { step, scene, isShown }) {
  const state = scene ? stateOf(scene) : "unplayed";
  const [symbol, word] = STATES[state];
  const result = scene && "seen" in scene ? ` again\n${timing(scene)} until ${scene.goal}\n${scene.seen}` : "";
  set(button, "class", `scene ${state}`);
  set(button, "data-scene", step);
  set(button, "title", `Play this scene${result}`);
  set(button, "aria-label", `Play ${step}, ${word}`);
  set(button, "aria-current", isShown ? "step" : null);
  say(button.children[0], symbol);
  say(button.children[1], step);
}

/**
 * Returns the words that precede a scene's goal: its duration, once it has one.
 * @param {Caption | Scene} scene
 */
function timing(scene) {
  if (!("ms" in scene)) return "Waiting";
  const time = `${scene.ms.toLocaleString("en")} ms`;
  if (!scene.done) return `Failed: ${time} spent waiting`;
  return scene.ok ? time : `Late: ${time}`;
}

/** @param {Caption | Scene} scene */
function describe(scene) {
  // The claim is not yet true of the cluster below it.
  if (scene.preparation) {
    return [h("p", { class: "claim" }, `Preparing the scene "${scene.step}"`), h("p", { class: "timing" }, scene.preparation)];
  }
  const verdict = h("span", { class: `verdict ${stateOf(scene)}` }, timing(scene));
  const limit = h("span", { class: "limit" }, `(limit ${scene.bound / 1_000} s)`);
  return [
    h("p", { class: "claim" }, scene.claim),
    h("p", { class: "timing" }, verdict, ` until ${scene.goal} `, limit),
    h("p", { class: "seen" }, "seen" in scene ? scene.seen : ""),
  ];
}

/** Returns the caption for the interactive mode, which follows the scenes. */
function instructions() {
  return [
    h("p", { class: "claim" }, "The cluster is now under your control"),
    h("p", {}, "Use the controls to kill, pause or partition a node, or to send an event. Select a node to see its details."),
    h("p", { class: "seen" }, "Select a scene above to play it."),
  ];
}
