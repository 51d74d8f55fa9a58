// The demo's scenes: a button for each, and the caption, timing and result of the current or selected one.

import { byId, h, say, set } from "./dom.js";

/** @import {Caption, Scene} from "./types.js" */
/** @import {World} from "./world.js" */

/** The symbol and the word for each state of a scene, by CSS class. */
const STATES = { kept: ["✓", "passed"], missed: ["✗", "did not pass"], running: ["▶", "running"] };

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
    const { demo, caption: current, scenes: results, scene: shownStep } = this.#world;
    this.#section.hidden = !demo;
    if (!demo) return;
    /** @type {(Caption | Scene)[]} */
    const scenes = [...results.values(), ...(current && !results.has(current.step) ? [current] : [])];
    const shown = scenes.find(({ step }) => step === shownStep);
    // The buttons are updated in place, so that they keep the keyboard focus.
    scenes.forEach((scene, i) => updateButton(this.#button(i), scene, scene === shown));
    while (this.#list.children.length > scenes.length) this.#list.lastElementChild?.remove();
    const rendered = JSON.stringify(shown ? [shown.step, stateOf(shown), timing(shown)] : null);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    set(this.#caption, "data-scene", shown?.step);
    this.#caption.replaceChildren(...(shown ? describe(shown) : instructions()));
    // On a narrow screen the buttons scroll sideways.
    if (shownStep === (current?.step ?? null)) this.#list.scrollLeft = this.#list.scrollWidth;
  }

  /** Returns the button at this position, and creates it if necessary. @param {number} index */
  #button(index) {
    const existing = this.#list.children[index]?.firstElementChild;
    if (existing) return existing;
    const button = h("button", { type: "button" }, h("span", { class: "verdict" }), " ", h("span"));
    button.addEventListener("click", () => this.#toggle(button.getAttribute("data-scene")));
    this.#list.append(h("li", {}, button));
    return button;
  }

  /** Selects a scene. Selecting it again, or selecting the current scene, follows the demo. @param {string | null} step */
  #toggle(step) {
    const { scene, caption } = this.#world;
    this.#world.chooseScene(step === scene || step === caption?.step ? null : step);
  }
}

/** @param {Caption | Scene} scene */
const stateOf = (scene) => ("ok" in scene ? (scene.ok ? "kept" : "missed") : "running");

/** @param {Element} button @param {Caption | Scene} scene @param {boolean} isShown */
function updateButton(button, scene, isShown) {
  const [symbol, word] = STATES[stateOf(scene)];
  set(button, "class", `scene ${stateOf(scene)}`);
  set(button, "data-scene", scene.step);
  set(button, "aria-label", `${scene.step}, ${word}`);
  set(button, "aria-pressed", String(isShown));
  say(button.children[0], symbol);
  say(button.children[1], scene.step);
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
    h("p", { class: "seen" }, "Select a scene above to see its result."),
  ];
}
