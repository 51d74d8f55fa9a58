// The details of one key, and the draft of a change to it.

import { h } from "../dom.js";
import { currentRoute, href, navigate } from "../route.js";
import { askForToken } from "../token.js";
import { ABSENT, CONFLICT, Draft, entryIn, entryPath } from "./drafts.js";
import { Editor } from "./editor.js";
import { abridged, age, dateTime, size, ttlText } from "./format.js";
import { explanation } from "./outcomes.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { download, toEditable, valueView } from "./value.js";
import { button, facts, literal, loadState, message } from "./widgets.js";

/** @import {Drafts} from "./drafts.js" */
/** @import {Context, Entry, Listing} from "./types.js" */

/**
 * @typedef {object} StoreState
 * @property {boolean} readable
 * @property {boolean | undefined} writable Whether the user may change this key, if that is known.
 * @property {boolean} canWrite Whether that is also possible now.
 * @property {boolean} hasToken
 * @property {string | null} staleness Why the replica may lack newer values, worded to follow "is".
 */

const POLL_MS = 2_000;
const DISABLED = { "aria-disabled": "true" };

export class EntryDetails {
  #summary = h("div");
  #value = h("div");
  #buttons = h("div");
  #editor = new Editor(() => this.#send(this.#drafts.open?.version));
  #longKey = h("p", { class: "soft small" });
  element = h("div", {}, this.#summary, this.#value, this.#buttons, this.#editor.element, this.#longKey);
  /** The entry without its value, which is polled. @type {Resource<Listing>} */
  #metadata;
  /** The entry with its value, which is fetched once for each version. @type {Resource<Listing>} */
  #contents;
  /** The value that `#value` shows. @type {Entry | null} */
  #shown = null;
  #key = "";
  #drafts;
  #onChange;
  #onWrite;
  #focusTitle;

  /** @param {Drafts} drafts @param {() => void} onChange @param {() => void} onWrite @param {() => void} focusTitle */
  constructor(drafts, onChange, onWrite, focusTitle) {
    this.#drafts = drafts;
    this.#metadata = new Resource(POLL_MS, onChange);
    this.#contents = new Resource(Infinity, onChange);
    this.#onChange = onChange;
    this.#onWrite = onWrite;
    this.#focusTitle = focusTitle;
  }

  /** @param {URLSearchParams} params */
  show(params) {
    this.#key = params.get("key") ?? "";
    const isNew = !this.#key && params.has("new");
    if (isNew && !this.#drafts.open) {
      this.#begin(new Draft("create", ABSENT, { key: params.get("prefix") ?? "", encoding: "text", text: "", ttl: "" }));
    } else this.#showDraft();
  }

  /** @param {boolean} online @param {boolean} readable */
  poll(online, readable) {
    const path = readable && this.#key ? entryPath(this.#key) : null;
    this.#metadata.poll(path && `${path}&cut=0`, online);
    const version = this.#entryIn(this.#metadata)?.version;
    this.#contents.poll(version ? path : null, online);
    if (this.#contents.data && this.#entryIn(this.#contents)?.version !== version) this.#contents.invalidate();
  }

  /** @param {Context} context @param {StoreState} store */
  render(context, store) {
    const [entry, draft] = [this.#entryIn(this.#contents), this.#drafts.open];
    patch(this.#summary, ...(this.#key ? this.#describe(context, store, entry) : []));
    if (entry !== this.#shown) this.#value.replaceChildren(...(entry ? valueView(entry) : []).filter((node) => node !== null));
    this.#shown = entry;
    this.#value.hidden = draft?.kind === "edit" && !this.#hasConflict();
    const isEditing = draft !== null && draft.kind !== "delete";
    const controls = draft ? this.#draftControls(draft, store) : entry ? this.#entryControls(store) : [];
    patch(this.#buttons, ...(isEditing ? [] : controls));
    patch(this.#editor.footer, ...(isEditing ? controls : []));
    patch(this.#longKey, ...(abridged(this.#key) === this.#key ? [] : ["Full key: ", literal(this.#key)]));
  }

  /** @param {Resource<Listing>} resource */
  #entryIn(resource) {
    return entryIn(resource.data, this.#key);
  }

  /** @param {number} now */
  #remainingMs(now) {
    const left = this.#entryIn(this.#metadata)?.left_ms ?? null;
    return left === null ? null : left - this.#metadata.age(now);
  }

  /** Returns whether the key has another version than the draft expects. */
  #hasConflict() {
    const [draft, current] = [this.#drafts.open, this.#currentVersion()];
    return draft !== null && draft.state !== "saving" && current !== undefined && current !== draft.version;
  }

  /** Returns the version that is shown, or undefined while it is loading. */
  #currentVersion() {
    return this.#metadata.data && !this.#entryIn(this.#metadata) ? ABSENT : this.#shown?.version;
  }

  /** @param {Context} context @param {StoreState} store @param {Entry | null} entry */
  #describe(context, { readable }, entry) {
    if (!readable) return [h("p", { class: "soft" }, "Unavailable until the store can be read.")];
    if (this.#currentVersion() === ABSENT) return [h("p", { class: "soft" }, "This key does not exist.")];
    const state = loadState(this.#metadata, context);
    if (!entry) return [state ?? loadState(this.#contents, context)];
    const remaining = this.#remainingMs(context.now);
    const list = facts(
      ["Version", h("span", { class: "mono" }, entry.version)],
      ["Written", dateTime(entry.at_ms)],
      ["Written by", h("a", { href: href("members", { member: entry.by }) }, literal(entry.by))],
      ["TTL", remaining === null ? "none" : `expires in ${age(remaining)}`],
      ["Size", size(entry.size)],
    );
    return [state, list];
  }

  /** @param {StoreState} store */
  #entryControls(store) {
    const row = h(
      "div",
      { class: "row" },
      store.canWrite ? button("Edit", () => this.#beginChange("edit")) : null,
      button("Download", () => this.#shown && download(this.#shown)),
      store.canWrite ? button("Delete", () => this.#beginChange("delete"), { class: "danger" }) : null,
    );
    return [row, readOnlyNote(store)];
  }

  /** @param {Draft} draft @param {StoreState} store */
  #draftControls(draft, store) {
    const [isDelete, isSaving, hasConflict] = [draft.kind === "delete", draft.state === "saving", this.#hasConflict()];
    const ability = store.canWrite && !isSaving ? {} : DISABLED;
    const danger = { class: "danger", ...ability };
    const isRefused = draft.state === "refused";
    // The text of a conflict says more than that of its refusal.
    const outcome = hasConflict && isRefused && draft.problem?.code === CONFLICT ? [] : explanation(draft);
    const isUnchanged = store.canWrite && !this.#metadata.problem && this.#currentVersion() === draft.version;
    if (draft.state === "unknown" && isUnchanged) outcome.push(" So far, the key is unchanged on this agent, and you can try again.");
    const risk = `This agent is ${store.staleness}. Your change may overwrite a newer value that it has not received.`;
    const progress = `${isDelete ? "Deleting" : "Saving"}… The request has been sent, and cannot be cancelled.`;
    const notes = [
      store.staleness ? h("p", { class: "finding" }, risk) : null,
      isDelete && !hasConflict && !isSaving ? h("p", {}, "Delete this key on all nodes?") : null,
      isSaving ? h("p", { role: "status" }, progress) : null,
      outcome.length > 0 ? warning(isRefused ? "The change was refused. " : "", ...outcome) : null,
      hasConflict ? warning(this.#conflictText(draft)) : null,
      readOnlyNote(store),
    ];
    const buttons = [
      isDelete ? null : button("Save", () => {}, { type: "submit", ...(hasConflict ? DISABLED : ability) }),
      button(draft.state === "unknown" ? "Dismiss" : "Cancel", () => this.#discard(), isSaving ? DISABLED : {}),
      isDelete && !hasConflict ? button("Delete key", () => this.#send(this.#drafts.open?.version), danger) : null,
      !isDelete && hasConflict ? button("Overwrite", () => this.#send(this.#currentVersion()), danger) : null,
    ];
    return [h("div", {}, ...notes), h("div", { class: "row" }, ...buttons)];
  }

  /** @param {Draft} draft */
  #conflictText({ kind, state }) {
    const isGone = this.#currentVersion() === ABSENT;
    const cause = isGone ? "The key has been deleted or has expired." : "The key has changed, and its new value is shown above.";
    // What has changed the key may be the user's own write.
    if (state === "unknown") return cause;
    if (kind === "delete") return isGone ? cause : `${cause} It was not deleted.`;
    return `${cause} Your edit is not saved. Overwrite ${isGone ? "creates it again" : "replaces that value"}.`;
  }

  #showDraft() {
    const draft = this.#drafts.open;
    this.#editor.show(draft?.kind === "delete" ? null : draft);
    this.#onChange();
  }

  /** @param {"edit" | "delete"} kind */
  #beginChange(kind) {
    if (!this.#shown) return;
    // A write replaces the TTL, so the form starts with the time that remains.
    const remaining = this.#remainingMs(Date.now());
    const contents = { key: this.#key, ...toEditable(this.#shown), ttl: remaining === null ? "" : ttlText(remaining) };
    this.#begin(new Draft(kind, this.#shown.version, contents));
  }

  /** @param {Draft} draft */
  #begin(draft) {
    this.#drafts.add(draft);
    this.#showDraft();
    if (draft.kind === "delete") this.#focusTitle();
    else this.#editor.focus();
  }

  #discard() {
    const draft = this.#drafts.open;
    if (!draft || draft.state === "saving" || (draft.isEdited && !confirm("Discard what you have typed?"))) return;
    this.#end(draft, draft.kind === "create" ? null : this.#key);
  }

  /** @param {Draft} draft @param {string | null} key The key to show next. */
  #end(draft, key) {
    this.#drafts.remove(draft);
    this.#showDraft();
    select(key);
    if (key !== null) this.#focusTitle();
  }

  /** @param {string | undefined} version */
  async #send(version) {
    const draft = this.#drafts.open;
    if (!draft || draft.state === "saving" || version === undefined || !this.#editor.validate()) return;
    const sent = draft.send(version);
    this.#showDraft();
    const isSaved = (await sent) === "saved";
    for (const resource of [this.#metadata, this.#contents]) {
      // Until the next response, the old value would seem to have survived the save.
      if (isSaved && draft.id === this.#key) resource.data = null;
      resource.reload();
    }
    this.#onWrite();
    if (isSaved && draft === this.#drafts.open) this.#end(draft, draft.kind === "delete" ? null : draft.contents.key);
    else this.#showDraft();
  }
}

/** @param {string | null} key */
function select(key) {
  navigate(href("kv", { key, new: null }, currentRoute().params));
}

/** @param {StoreState} store */
function readOnlyNote({ writable, hasToken }) {
  if (writable !== false) return null;
  if (hasToken) return h("p", { class: "soft small" }, "Your token may not change this key.");
  const reason = message("the setting `http_auth` makes this listener read-only without a token");
  const note = h("p", { class: "soft small" }, ...reason, " Sign in, or use ", h("code", {}, "bruit kv"), " on the agent's host.");
  return h("div", {}, note, h("div", { class: "row" }, button("Sign in", askForToken)));
}

/** @param {...(Node | string)} text */
function warning(...text) {
  return h("p", { class: "problem", role: "alert" }, ...text);
}
