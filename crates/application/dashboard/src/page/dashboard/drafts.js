// The changes to keys that the user has begun. They belong to the page and not to a view, so no navigation loses a text or the
// outcome of a save. Each write is conditional on the version that the user has seen, which makes it safe to repeat.
//
// Keys are sent in queries and bodies, never in paths, from which a browser would remove the key `..`.

import { NO_RESPONSE, request } from "../ask.js";
import { isRevoked } from "../token.js";
import { fromEditable, hasSameValue } from "./value.js";

/** @import {Problem} from "../ask.js" */
/** @import {Entry, Listing} from "./types.js" */
/** @import {Editable} from "./value.js" */

/** @typedef {Editable & {key: string, ttl: string}} Contents The fields of the form. */
/** @typedef {{key: string, value?: string, value_base64?: string, ttl?: string, delete?: true}} Change */

/** The condition that a key has no value. */
export const ABSENT = "none";
/** The problem code of a failed condition. */
export const CONFLICT = "changed";
/** The id of the draft of a new key. That of any other draft is its key, which is never empty. */
export const NEW_KEY = "";
/** The problem codes after which a write may have been applied. The response of a proxy has no code. */
const INCONCLUSIVE = [NO_RESPONSE, "", "timeout", "stopped", "not-safe"];

export class Draft {
  /** @type {"unsaved" | "saving" | "saved" | "refused" | "unknown"} */
  state = "unsaved";
  /** Why the last attempt was not confirmed. @type {Problem | null} */
  problem = null;
  #initial;

  /** @param {"create" | "edit" | "delete"} kind @param {string} version The condition of the write. @param {Contents} contents */
  constructor(kind, version, contents) {
    this.kind = kind;
    this.version = version;
    this.contents = contents;
    this.#initial = { ...contents };
  }

  get id() {
    return this.kind === "create" ? NEW_KEY : this.contents.key;
  }

  /** Whether it has a text or an outcome that the user would miss. */
  get isOutstanding() {
    return this.state === "unsaved" ? this.isEdited : this.state !== "saved";
  }

  get isEdited() {
    return JSON.stringify(this.contents) !== JSON.stringify(this.#initial);
  }

  /** A refusal does not apply to other contents, whereas an unknown outcome stays unknown. @param {Partial<Contents>} contents */
  edit(contents) {
    Object.assign(this.contents, contents);
    if (this.state === "refused") [this.state, this.problem] = ["unsaved", null];
  }

  /** @param {string} version */
  async send(version) {
    const [change, wasUnknown] = [this.#change(), this.state === "unknown"];
    [this.state, this.problem, this.version] = ["saving", null, version];
    const { data: before } = await request(`${entryPath(change.key)}&cut=0`);
    const { problem } = await request("/v1/kv", { method: "POST", body: { changes: [{ ...change, if: version }] } });
    // A conflict that existed before the first attempt is not one with this write.
    const hadConflict = !wasUnknown && before !== null && (entryIn(before, change.key)?.version ?? ABSENT) !== version;
    const isRefused = hadConflict && problem?.code === CONFLICT;
    const state = !problem ? "saved" : isRefused ? "refused" : await outcomeOf(change, problem, wasUnknown);
    [this.state, this.problem] = [state, problem];
    return state;
  }

  /** @returns {Change} */
  #change() {
    const { key, ttl } = this.contents;
    if (this.kind === "delete") return { key, delete: true };
    return { key, ...fromEditable(this.contents), ttl: ttl.trim() || undefined };
  }
}

/**
 * Finds out what became of a write that was not confirmed. Even a conflict may be with that same write, because a browser repeats
 * a request whose connection broke.
 * @param {Change} change
 * @param {Problem} problem
 * @param {boolean} wasUnknown Whether an earlier attempt may have been applied.
 * @returns {Promise<Draft["state"]>}
 */
async function outcomeOf(change, { code }, wasUnknown) {
  if (code !== CONFLICT && !INCONCLUSIVE.includes(code)) return "refused";
  // After such an error, the agent may serve a value that it has not stored.
  if (![CONFLICT, NO_RESPONSE, ""].includes(code)) return "unknown";
  const { data } = await request(entryPath(change.key));
  if (!data) return "unknown";
  const entry = entryIn(data, change.key);
  if (change.delete ? !entry : entry && hasSameValue(entry, change)) {
    // Another client may have written the same value with another TTL.
    return change.ttl || typeof entry?.left_ms === "number" ? "unknown" : "saved";
  }
  return code === CONFLICT && !wasUnknown ? "refused" : "unknown";
}

/** Returns the path of a listing that starts with the key, if it exists. @param {string} key */
export function entryPath(key) {
  return `/v1/kv?limit=1&prefix=${encodeURIComponent(key)}`;
}

/** @param {Listing | null} listing @param {string} key @returns {Entry | null} */
export function entryIn(listing, key) {
  return listing?.keys.find((entry) => entry.key === key) ?? null;
}

export class Drafts {
  /** @type {Map<string | null, Draft>} */
  #byId = new Map();
  /** The id of the draft that the URL selects, whether or not there is one. @type {string | null} */
  #selected = null;

  constructor() {
    addEventListener("beforeunload", (event) => {
      if (!isRevoked() && [...this.#byId.values()].some((draft) => draft.isOutstanding)) event.preventDefault();
    });
  }

  /** The draft that is on the screen. */
  get open() {
    return this.#byId.get(this.#selected) ?? null;
  }

  /** The drafts that the user has navigated away from. */
  get elsewhere() {
    return [...this.#byId.values()].filter((draft) => draft !== this.open);
  }

  /**
   * Follows a navigation, which ends the drafts that are saved or untouched.
   * @param {URLSearchParams | null} params Those of the key-value browser, or null in another view.
   */
  select(params) {
    const selected = params?.get("key") || (params?.has("new") ? NEW_KEY : null);
    for (const draft of this.#byId.values()) {
      const staysOpen = draft.id === this.#selected && draft.id === selected;
      if (!draft.isOutstanding && !staysOpen) this.remove(draft);
    }
    this.#selected = selected;
  }

  /** @param {Draft} draft */
  add(draft) {
    this.#byId.set(draft.id, draft);
  }

  /** @param {Draft} draft */
  remove(draft) {
    this.#byId.delete(draft.id);
  }
}
