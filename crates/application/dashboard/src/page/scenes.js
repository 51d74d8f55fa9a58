// The demo's scenes: a button that plays each, and the caption of the current one.

import { byId, h, say, set } from "./dom.js";
import { attempt } from "./notice.js";
import { navigate } from "./route.js";
import { clockTime, duration } from "./words.js";

/** @import {Caption, Scene, Story} from "./types.js" */
/** @import {World} from "./world.js" */

/** The symbol and the word for each state of a scene, by CSS class. */
const STATES = { kept: ["✓", "played"], missed: ["✗", "failed"], running: ["▶", "running"], unplayed: ["▷", "not played"] };
/** The caption for the interactive mode, which follows the scenes. */
const INSTRUCTIONS = [
  "The cluster is now under your control",
  "Use the controls to kill, pause or partition a node, or to send an event. Select a node to see its details, or a scene to play it.",
];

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
    const { demo, isRecorded, moment, story, steps } = this.#world;
    this.#section.hidden = !demo;
    if (!demo) return;
    // The buttons are updated in place, so that they keep the keyboard focus.
    for (const [i, step] of steps.entries()) {
      updateButton(this.#button(i), { step, result: moment.scenes.get(step), isShown: step === story?.step });
    }
    while (this.#list.children.length > steps.length) this.#list.lastElementChild?.remove();
    const withoutStory = !isRecorded ? notRecorded(this.#world) : moment.caption ? [] : INSTRUCTIONS;
    const lines = story ? describe(story, moment.caption) : withoutStory;
    const rendered = JSON.stringify([lines, story?.step]);
    if (rendered === this.#rendered) return;
    this.#rendered = rendered;
    set(this.#caption, "data-scene", story?.step);
    this.#caption.replaceChildren(...lines.map((line) => h("p", {}, line)));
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
    navigate("#cluster");
    attempt("play the scene", { path: "/v1/demo/play", body: { step } });
  }
}

/** @param {World} world */
const notRecorded = ({ recordedFrom, moment }) => [
  "This moment was not recorded",
  moment.isStale ? "The server was not responding." : `The page's record begins at ${clockTime(recordedFrom)}.`,
];

/** @param {Element} button @param {{step: string, result?: Scene, isShown: boolean}} content */
function updateButton(button, { step, result, isShown }) {
  const state = result ? (result.done ? "kept" : "missed") : isShown ? "running" : "unplayed";
  const [symbol, word] = STATES[state];
  const timing = result?.done ? ` again\n${duration(result.ms)} until ${result.goal}` : "";
  set(button, "class", `scene ${state}`);
  set(button, "data-scene", step);
  set(button, "title", `Play this scene${timing}`);
  set(button, "aria-label", `Play ${step}, ${word}`);
  set(button, "aria-current", isShown ? "step" : null);
  say(button.children[0], symbol);
  say(button.children[1], step);
}

/** Returns the two lines of a scene's caption. @param {Story} story @param {Caption | null} caption */
function describe({ step, title, preparation, result }, caption) {
  // The title is not yet true of the cluster below it.
  if (preparation) return [`Preparing the scene "${step}"`, `The demo is ${preparation}.`];
  return [title, result ?? (caption?.step === step ? `Waiting until ${caption.goal}…` : "")];
}
