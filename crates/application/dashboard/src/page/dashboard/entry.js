// The details of one key, and changes to it. Each write is conditional on the version that the user has seen.
//
// Keys are sent in queries and bodies, never in paths, from which a browser would remove the key `..`.

import { NO_RESPONSE, request } from "../ask.js";
import { h } from "../dom.js";
import { currentRoute, href, navigate } from "../route.js";
import { Editor } from "./editor.js";
import { age, dateTime, size } from "./format.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { download, valueView } from "./value.js";
import { facts, literal, loadState, message } from "./widgets.js";

/** @import {Problem} from "../ask.js" */
/** @import {Contents} from "./editor.js" */
/** @import {Context, Entry, Listing} from "./types.js" */

/** @typedef {{readable: boolean, writable: boolean | undefined, canWrite: boolean, hasToken: boolean}} StoreState */
/**
 * A change that the user has begun.
 * @typedef {object} Draft
 * @property {"create" | "edit" | "delete"} kind
 * @property {string} version The condition of the write.
 * @property {Problem | null} problem Why the last attempt failed.
 * @property {boolean} sending
 */

const POLL_MS = 2_000;
/** The condition that a key has no value. */
const ABSENT = "none";
/** The problem code of a failed condition. */
const CONFLICT = "changed";
const OUT_OF_SCOPE = "Your token may not change this key.";

export class EntryDetails {
  #summary = h("div");
  #value = h("div");
  #buttons = h("div");
  #editor = new Editor(() => this.#save(this.#draft?.version));
  element = h("div", {}, this.#summary, this.#value, this.#buttons, this.#editor.element);
  /** The entry without its value, which is polled. @type {Resource<Listing>} */
  #metadata;
  /** The entry with its value, which is fetched once for each version. @type {Resource<Listing>} */
  #contents;
  /** The value that `#value` shows. @type {Entry | null} */
  #shown = null;
  #key = "";
  /** @type {Draft | null} */
  #draft = null;
  /** The unsaved edits of keys that the user has navigated away from. @type {Map<string, {draft: Draft, contents: Contents}>} */
  #suspended = new Map();
  #onChange;
  #onWrite;
  #focusTitle;

  /** @param {() => void} onChange @param {() => void} onWrite @param {() => void} focusTitle */
  constructor(onChange, onWrite, focusTitle) {
    this.#metadata = new Resource(POLL_MS, onChange);
    this.#contents = new Resource(Infinity, onChange);
    this.#onChange = onChange;
    this.#onWrite = onWrite;
    this.#focusTitle = focusTitle;
    addEventListener("beforeunload", (event) => {
      if (this.#editor.unsaved() || this.#suspended.size > 0) event.preventDefault();
    });
  }

  /** @param {URLSearchParams} params */
  show(params) {
    const key = params.get("key") ?? "";
    const isNew = !key && params.has("new");
    if (key === this.#key && isNew === (this.#draft?.kind === "create")) return;
    this.#suspendEdit();
    this.#key = key;
    this.#setDraft(isNew ? "create" : null);
    if (isNew) this.#editor.create(params.get("prefix") ?? "");
    else this.#resumeEdit();
  }

  #suspendEdit() {
    const [draft, contents] = [this.#draft, this.#editor.unsaved()];
    if (draft?.kind === "edit" && !draft.sending && contents) this.#suspended.set(this.#key, { draft, contents });
  }

  /** The draft keeps its version, so a write by someone else in the meantime is still a conflict. */
  #resumeEdit() {
    const suspended = this.#suspended.get(this.#key);
    if (!suspended) return;
    this.#suspended.delete(this.#key);
    this.#draft = suspended.draft;
    this.#editor.resume(suspended.contents);
  }

  /** @param {boolean} online @param {boolean} readable */
  poll(online, readable) {
    const path = readable && this.#key ? `/v1/kv?limit=1&prefix=${encodeURIComponent(this.#key)}` : null;
    this.#metadata.poll(path && `${path}&cut=0`, online);
    const version = this.#entryIn(this.#metadata)?.version;
    this.#contents.poll(version ? path : null, online);
    if (this.#contents.data && this.#entryIn(this.#contents)?.version !== version) this.#contents.invalidate();
  }

  /** @param {Context} context @param {StoreState} store */
  render(context, store) {
    const [entry, draft] = [this.#entryIn(this.#contents), this.#draft];
    patch(this.#summary, ...(this.#key ? this.#describe(context, store, entry) : []));
    if (entry !== this.#shown) this.#value.replaceChildren(...(entry ? valueView(entry) : []).filter((node) => node !== null));
    this.#shown = entry;
    this.#value.hidden = draft?.kind === "edit" && !this.#hasConflict();
    const isEditing = draft !== null && draft.kind !== "delete";
    const controls = draft ? this.#draftControls(draft, store) : entry ? this.#entryControls(store) : [];
    patch(this.#buttons, ...(isEditing ? [] : controls));
    patch(this.#editor.footer, ...(isEditing ? controls : []));
  }

  /**
   * A listing by prefix starts with the key itself, if it exists.
   * @param {Resource<Listing>} resource
   */
  #entryIn(resource) {
    return resource.data?.keys.find(({ key }) => key === this.#key) ?? null;
  }

  /** @param {number} now */
  #remainingMs(now) {
    const left = this.#entryIn(this.#metadata)?.left_ms ?? null;
    return left === null ? null : left - this.#metadata.age(now);
  }

  /** Returns whether the key has another version than the draft expects. */
  #hasConflict() {
    const [draft, current] = [this.#draft, this.#currentVersion()];
    return draft !== null && !draft.sending && current !== undefined && current !== draft.version;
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
  #entryControls({ writable, canWrite, hasToken }) {
    const readOnly = "This listener is read-only. To edit keys, use one on a loopback address, or the command line.";
    const note = hasToken ? OUT_OF_SCOPE : readOnly;
    const row = h(
      "div",
      { class: "row" },
      canWrite ? button("Edit", () => this.#begin("edit")) : null,
      button("Download", () => this.#shown && download(this.#shown)),
      canWrite ? button("Delete", () => this.#begin("delete"), { class: "danger" }) : null,
    );
    return [row, writable === false ? h("p", { class: "soft small" }, note) : null];
  }

  /** @param {Draft} draft @param {StoreState} store */
  #draftControls({ kind, problem, sending }, { writable, canWrite, hasToken }) {
    const [isDelete, hasConflict] = [kind === "delete", this.#hasConflict()];
    const disabled = { "aria-disabled": "true" };
    const state = canWrite && !sending ? {} : disabled;
    const danger = { class: "danger", ...state };
    const notes = [
      isDelete && !hasConflict ? h("p", {}, "Delete this key on all nodes?") : null,
      writable === false ? warning(hasToken ? OUT_OF_SCOPE : "This listener is read-only.") : null,
      hasConflict ? warning(this.#conflictText(kind)) : problem ? warning(...problemText(problem, kind)) : null,
    ];
    const buttons = [
      isDelete ? null : button("Save", () => {}, { type: "submit", ...(hasConflict ? disabled : state) }),
      button("Cancel", () => this.#cancel()),
      isDelete && !hasConflict ? button("Delete key", () => this.#delete(), danger) : null,
      !isDelete && hasConflict ? button("Overwrite", () => this.#save(this.#currentVersion()), danger) : null,
    ];
    return [h("div", {}, ...notes), h("div", { class: "row" }, ...buttons)];
  }

  /** @param {Draft["kind"]} kind */
  #conflictText(kind) {
    const isGone = this.#currentVersion() === ABSENT;
    const cause = isGone ? "The key has been deleted or has expired." : "The key has changed, and its new value is shown above.";
    if (kind === "delete") return isGone ? cause : `${cause} It was not deleted.`;
    return `${cause} Your edit is not saved. Overwrite ${isGone ? "creates it again" : "replaces that value"}.`;
  }

  /** @param {Draft["kind"] | null} kind */
  #setDraft(kind) {
    const version = kind === "create" ? ABSENT : (this.#shown?.version ?? ABSENT);
    this.#draft = kind && { kind, version, problem: null, sending: false };
    this.#editor.close();
    this.#onChange();
  }

  /** @param {"edit" | "delete"} kind */
  #begin(kind) {
    if (!this.#shown) return;
    this.#setDraft(kind);
    if (kind === "edit") this.#editor.edit(this.#shown, this.#remainingMs(Date.now()));
    else this.#focusTitle();
  }

  #cancel() {
    if (this.#draft?.kind === "create") return select(null);
    this.#setDraft(null);
    this.#focusTitle();
  }

  /** @param {string | undefined} version */
  async #save(version) {
    const change = this.#editor.change();
    if (version === undefined || !(await this.#write({ ...change, if: version }))) return;
    select(change.key);
    this.#focusTitle();
  }

  async #delete() {
    if (await this.#write({ key: this.#key, delete: true, if: this.#draft?.version })) select(null);
  }

  /**
   * Sends the draft. Returns whether it was applied and the user has not moved on meanwhile.
   * @param {object} change
   */
  async #write(change) {
    const draft = this.#draft;
    if (!draft || draft.sending) return false;
    Object.assign(draft, { sending: true, problem: null });
    this.#onChange();
    const { problem } = await request("/v1/kv", { method: "POST", body: { changes: [change] } });
    Object.assign(draft, { sending: false, problem });
    for (const resource of [this.#metadata, this.#contents]) resource.reload();
    this.#onWrite();
    this.#onChange();
    if (problem || draft !== this.#draft) return false;
    this.#setDraft(null);
    return currentRoute().view === "kv";
  }
}

/** @param {string | null} key */
function select(key) {
  navigate(href("kv", { key, new: null }, currentRoute().params));
}

/**
 * A button that `aria-disabled` disables, which unlike `disabled` lets it keep the focus.
 * @param {string} label
 * @param {() => void} action
 * @param {import("../dom.js").Properties} [properties]
 */
function button(label, action, properties = {}) {
  const element = h("button", { "data-id": label, type: "button", ...properties }, label);
  element.addEventListener("click", (event) => (element.hasAttribute("aria-disabled") ? event.preventDefault() : action()));
  return element;
}

/** @param {...(Node | string)} text */
function warning(...text) {
  return h("p", { class: "problem", role: "alert" }, ...text);
}

/** @param {Problem} problem @param {Draft["kind"]} kind */
function problemText({ code, detail }, kind) {
  if (code === NO_RESPONSE) return ["The agent did not respond, so the change may or may not have been applied."];
  if (code === CONFLICT && kind === "create") return ["This key already exists. Choose another name, or open it to edit it."];
  return ["The change was refused. ", ...message(detail)];
}
