// The key-value browser. Its URL has the parameters `prefix`, `after` (page), and `key` (selection) or `new`.

import { byId, h } from "../dom.js";
import { href } from "../route.js";
import { askForToken, mayWriteKey } from "../token.js";
import { EntryDetails } from "./entry.js";
import { abridged, age, counted, dateTime, size } from "./format.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { textOf } from "./value.js";
import {
  button, DetailsPane, literal, loadState, message, PAGE_SIZE, pageLink, placeholder, SearchField, tableArea,
} from "./widgets.js";

/** @import {Access} from "../token.js" */
/** @import {Drafts} from "./drafts.js" */
/** @import {Context, Entry, Listing, Replica} from "./types.js" */

const POLL_MS = 2_000;
/** Permissions change only when the agent reloads or restarts. */
const ACCESS_POLL_MS = 10_000;
const DELIMITER = "/";
/** The number of bytes of each value that the table shows. */
const PREVIEW_BYTES = 80;

export class StoreView {
  /** @type {Resource<Replica>} */
  #replica;
  /** @type {Resource<Listing>} */
  #listing;
  /** @type {Resource<Access>} */
  #access;
  #details;
  pane;
  #params = new URLSearchParams();
  /** The `after` of the previous page, by that of each page reached under this prefix. The API only pages forwards. */
  #previousPages = /** @type {Map<string, string>} */ (new Map());
  #search = new SearchField("Key prefix", (prefix) => this.#url({ prefix, after: null }));
  #status = h("p", { id: "sync-state", class: "sync-state" });
  #actions = h("div", { class: "pager" });
  #breadcrumbs = h("div", { class: "breadcrumbs", role: "group", "aria-label": "Prefix" });
  #pager = h("div", { class: "pager" });
  #table = tableArea();
  /** Whether the row that had the focus is gone, because the user opened a group or the key was deleted. */
  #hasLostFocus = false;

  /** @param {Drafts} drafts @param {() => void} onChange */
  constructor(drafts, onChange) {
    this.#replica = new Resource(POLL_MS, onChange);
    this.#listing = new Resource(POLL_MS, onChange);
    this.#access = new Resource(ACCESS_POLL_MS, onChange);
    const onWrite = () => [this.#replica, this.#listing].forEach((resource) => resource.reload());
    this.#details = new EntryDetails(drafts, onChange, onWrite, () => this.pane.focus());
    const list = h(
      "div",
      { class: "card listing" },
      h("div", { class: "toolbar" }, h("h2", {}, "Keys"), this.#search.element, this.#actions),
      this.#status,
      h("div", { class: "toolbar" }, this.#breadcrumbs, this.#pager),
      this.#table,
    );
    this.pane = new DetailsPane("Key details", list, this.#details.element);
    byId("view-kv").append(list, this.pane.element);
  }

  get #prefix() {
    return this.#params.get("prefix") ?? "";
  }

  /** @param {URLSearchParams} params */
  show(params) {
    const [previousPrefix, previousPath] = [this.#prefix, this.#listingPath()];
    this.#params = params;
    if (this.#prefix !== previousPrefix) this.#previousPages.clear();
    if (this.#listingPath() !== previousPath) this.#table.scrollTop = 0;
    this.#search.show(this.#prefix);
    const key = params.get("key") || null;
    this.pane.show(key ?? (params.has("new") ? "" : null), abridged(key ?? "New key"), this.#url({ key: null, new: null }));
    this.#details.show(params);
  }

  invalidate() {
    this.#access.invalidate();
  }

  /** @param {Context} context @param {boolean} visible */
  poll({ online, partial }, visible) {
    const isActive = visible && !partial;
    this.#replica.poll(isActive ? "/v1/database" : null, online);
    this.#access.poll(isActive ? "/v1/access" : null, online);
    this.#listing.poll(this.#isReadable() ? this.#listingPath() : null, online);
    this.#details.poll(online, this.#isReadable());
  }

  /** @param {Context} context */
  render(context) {
    const [replica, access] = [this.#replica.data, this.#access.data];
    const mayWrite = (/** @type {string | null} */ key) => (access ? mayWriteKey(access, key) : undefined);
    const [writable, hasToken] = [mayWrite(null), Boolean(access?.token)];
    const reason = hasToken ? "read-only: your token lacks write:kv" : "read-only without a token";
    const page = this.#listing.data && pageOf(this.#listing.data);
    const canWrite = writable === true && context.online && this.#isReadable();
    patch(this.#status, ...(replica ? syncState(replica, this.#replica.age(context.now), context.isCutOff) : []));
    patch(
      this.#actions,
      writable === false ? h("span", { class: "pill" }, reason) : null,
      writable === false && !hasToken ? button("Sign in", askForToken) : null,
      canWrite ? h("a", { class: "button primary", href: this.#url({ key: null, new: "1" }) }, "New key") : null,
    );
    patch(this.#breadcrumbs, ...this.#prefixLinks());
    patch(this.#pager, ...this.#pageLinks(page?.next ?? null));
    this.#renderTable(page?.rows ?? null, context);
    const isKeyWritable = mayWrite(this.#params.get("key") || null);
    const permissions = { writable: isKeyWritable, canWrite: canWrite && isKeyWritable === true, hasToken };
    const staleness = replica?.stale ?? null;
    this.#details.render(context, { readable: this.#isReadable(), staleness, ...permissions });
  }

  /** @param {Row[] | null} rows @param {Context} context */
  #renderTable(rows, context) {
    const [unavailable, hadFocus] = [this.#unavailable(context), this.#table.contains(document.activeElement)];
    if (unavailable) patch(this.#table, unavailable);
    else patch(this.#table, loadState(this.#listing, context), rows && this.#rows(rows, context));
    this.#hasLostFocus = (this.#hasLostFocus || hadFocus) && document.activeElement === document.body;
    if (this.#hasLostFocus && rows) (this.#table.querySelector("a") ?? this.#search.element).focus({ preventScroll: true });
  }

  /** @param {import("../route.js").Changes} changes */
  #url(changes) {
    return href("kv", changes, this.#params);
  }

  #isReadable() {
    return this.#replica.data?.stage === "whole";
  }

  /** Requests one row more than is shown, to find out whether there is another page. */
  #listingPath() {
    const query = new URLSearchParams({ prefix: this.#prefix, delimiter: DELIMITER });
    const after = this.#params.get("after");
    return `/v1/kv?${query}&limit=${PAGE_SIZE + 1}&cut=${PREVIEW_BYTES}${after ? `&after=${encodeURIComponent(after)}` : ""}`;
  }

  /**
   * Explains why no keys can be listed. Returns null if they can.
   * @param {Context} context
   */
  #unavailable(context) {
    const [replica, title] = [this.#replica.data, "The key-value store is unavailable"];
    if (context.partial) return placeholder(title, "It needs full membership, and this agent uses partial membership.");
    if (!replica) return loadState(this.#replica, context);
    if (this.#isReadable()) return null;
    const element = placeholder(title, ...message(replica.reason ?? `the replica is ${replica.state}`));
    if (replica.progress !== null) element.append(h("progress", { value: replica.progress, "aria-label": "Data copied" }));
    return element;
  }

  /** Returns a link to each level of the prefix. */
  #prefixLinks() {
    const segments = this.#prefix.match(/[^/]*\/|[^/]+/g) ?? [];
    return ["", ...segments].map((segment, i) => {
      const url = href("kv", { prefix: segments.slice(0, i).join("") });
      return h("a", { href: url, "aria-current": i === segments.length ? "true" : null }, i > 0 ? literal(segment) : "All keys");
    });
  }

  /** @param {string | null} next The `after` of the next page, if there is one. */
  #pageLinks(next) {
    const after = this.#params.get("after") ?? "";
    if (next !== null) this.#previousPages.set(next, after);
    if (!after && this.#previousPages.size === 0) return [];
    const previous = this.#previousPages.get(after);
    return [
      pageLink(after && previous === undefined ? "First" : "Previous", after ? this.#url({ after: previous ?? null }) : null),
      pageLink("Next", next === null ? null : this.#url({ after: next })),
    ];
  }

  /** @param {Row[]} rows @param {Context} context */
  #rows(rows, context) {
    if (rows.length === 0) {
      if (this.#params.get("after")) return placeholder("No more keys", "This page is past the last key.");
      if (this.#prefix) return placeholder("No key has this prefix", "Prefixes are case-sensitive.");
      return placeholder("The store is empty", "Add a key with ", h("code", {}, "bruit kv put KEY VALUE"), ".");
    }
    const headers = ["Key", "Value", "Size", "Written", "TTL"].map((label) => {
      return h("th", { scope: "col", class: `column-${label.toLowerCase()}` }, label);
    });
    return h(
      "table",
      { "data-id": "table", class: "rows key-rows", "aria-label": "Keys" },
      h("thead", {}, h("tr", {}, ...headers)),
      h("tbody", {}, ...rows.map((row) => this.#row(row, context))),
    );
  }

  /** @param {Row} row @param {Context} context */
  #row({ name, entry }, { now }) {
    // A key that ends with the delimiter is listed under itself, and would have an empty label.
    const label = literal(abridged(name.slice(this.#prefix.lastIndexOf(DELIMITER) + 1) || name));
    if (!entry) {
      const link = h("a", { class: "folder", href: href("kv", { prefix: name }) }, label);
      return h("tr", { "data-id": name }, h("th", { scope: "row", colspan: 5 }, link));
    }
    const isSelected = name === this.#params.get("key");
    const link = h("a", { href: this.#url({ key: name, new: null }), "aria-current": isSelected ? "true" : null }, label);
    const text = textOf(entry);
    const preview = text === null ? h("i", {}, "binary") : literal(text.replace(/\s+/g, " ").trim());
    return h(
      "tr",
      { "data-id": name },
      h("th", { scope: "row" }, link),
      h("td", { class: "mono soft preview" }, preview),
      h("td", { class: "number" }, size(entry.size)),
      h("td", { class: "soft written" }, dateTime(entry.at_ms)),
      h("td", { class: "ttl" }, entry.left_ms === null ? "" : age(entry.left_ms - this.#listing.age(now))),
    );
  }
}

/** @typedef {{name: string, entry: Entry | null}} Row A key, or without an entry the common prefix of a group of keys. */

/**
 * Returns the rows of a page, groups first, and the `after` of the next page.
 * @param {Listing} listing
 * @returns {{rows: Row[], next: string | null}}
 */
function pageOf({ keys, prefixes = [], next: last }) {
  const all = [...prefixes.map((name) => ({ name, entry: null })), ...keys.map((entry) => ({ name: entry.key, entry }))];
  if (all.length <= PAGE_SIZE) return { rows: all, next: null };
  const rows = all.filter(({ name }) => name !== last);
  return { rows, next: rows.map(({ name }) => name).reduce(lastInByteOrder) };
}

/**
 * The API sorts by UTF-8 bytes, and JavaScript by UTF-16 code units, which gives another order for some characters.
 * @param {string} a
 * @param {string} b
 */
function lastInByteOrder(a, b) {
  const [x, y] = [a, b].map((text) => new TextEncoder().encode(text));
  const differing = x.findIndex((byte, i) => byte !== y[i]);
  return differing >= 0 && x[differing] > (y[differing] ?? -1) ? a : b;
}

/** @param {Replica} replica @param {number} elapsed The time since it was fetched. @param {boolean} isCutOff */
function syncState({ state, stage, keys, bytes, max, members, last_comparison_ms }, elapsed, isCutOff) {
  // A replica stays `synced` when it loses its peers, because that state only means that it is complete.
  const text = isCutOff && stage === "whole" ? "cut off" : state.replace("-", " ");
  const tone = stage !== "whole" ? "dead" : text === "synced" ? "alive" : "suspect";
  const label = h("span", { class: `says ${tone}` }, text);
  // The size of an incomplete replica is not that of the store.
  if (stage !== "whole") return [label];
  const figures = [counted(keys, "key"), `${size(bytes)} of ${size(max)} used`, counted(members.length + 1, "replica")];
  if (last_comparison_ms !== null) figures.push(`last sync with a peer ${age(last_comparison_ms + elapsed)} ago`);
  return [label, ...figures.map((figure) => h("span", { class: "soft" }, figure))];
}
