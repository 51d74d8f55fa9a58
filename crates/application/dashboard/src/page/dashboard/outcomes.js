// The state of a draft in words, and the list below the header of the drafts that are not on the screen.

import { NO_RESPONSE } from "../ask.js";
import { byId, h, set } from "../dom.js";
import { href } from "../route.js";
import { CONFLICT } from "./drafts.js";
import { abridged } from "./format.js";
import { patch } from "./patch.js";
import { literal, message, statusLabel } from "./widgets.js";

/** @import {Draft} from "./drafts.js" */

/** The colour of each state, and its label for a write and for a delete. */
const LABELS = {
  unsaved: ["left", "not saved", "not deleted"],
  saving: ["left", "saving…", "deleting…"],
  saved: ["alive", "saved", "deleted"],
  refused: ["dead", "save refused", "delete refused"],
  unknown: ["suspect", "outcome unknown", "outcome unknown"],
};

/**
 * Explains a refusal or an unknown outcome. Returns nothing in the other states.
 * @param {Draft} draft
 */
export function explanation({ kind, state, problem }) {
  if (!problem || state === "saved") return [];
  const { code, detail } = problem;
  const isTaken = code === CONFLICT && kind === "create";
  if (state === "unknown") {
    const doubt = "The agent did not confirm the change, so it may or may not have been applied. ";
    if (isTaken) return [doubt, "The key now exists."];
    return [doubt, ...([NO_RESPONSE, CONFLICT].includes(code) ? [] : message(detail))];
  }
  if (isTaken) return ["This key already exists. Choose another name, or open it to edit it."];
  if (code === CONFLICT) return ["The key has changed in the meantime."];
  if (/^".*": ttl: /s.test(detail)) return ["The TTL needs a number and a unit, such as 30s for seconds or 2h for hours."];
  return message(detail);
}

export class DraftList {
  #element = h("section", { id: "drafts", "aria-label": "Your changes", "aria-live": "polite", hidden: true });

  constructor() {
    byId("failures").after(this.#element);
  }

  /** @param {Draft[]} drafts */
  render(drafts) {
    const tones = drafts.map(({ state }) => LABELS[state][0]);
    set(this.#element, "hidden", drafts.length === 0);
    set(this.#element, "class", `health drafts ${["dead", "suspect", "left"].find((tone) => tones.includes(tone)) ?? "alive"}`);
    patch(this.#element, h("ul", {}, ...drafts.map(item)));
  }
}

/** @param {Draft} draft */
function item(draft) {
  const { id, kind, state, contents: { key } } = draft;
  const [tone, ofWrite, ofDelete] = LABELS[state];
  const isNew = kind === "create" && state !== "saved";
  const url = href("kv", { prefix: key.slice(0, key.lastIndexOf("/") + 1), ...(isNew ? { new: "1" } : { key }) });
  return h(
    "li",
    { "data-id": id },
    statusLabel(tone, kind === "delete" ? ofDelete : ofWrite),
    h("a", { href: url }, isNew ? "New key " : null, literal(abridged(key))),
    h("span", { class: "soft" }, ...explanation(draft)),
  );
}
