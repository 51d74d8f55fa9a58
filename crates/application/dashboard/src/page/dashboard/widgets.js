// The elements that the dashboard's views share.

import { h, say, set } from "../dom.js";
import { href, navigate } from "../route.js";
import { age, integer, printable, sentence } from "./format.js";

/** @import {Child} from "./patch.js" */
/** @import {Resource} from "./resource.js" */
/** @import {Context} from "./types.js" */

/** The number of rows on one page of a table. */
export const PAGE_SIZE = 50;
/** The pause in typing after which a search is applied. */
const TYPING_PAUSE_MS = 150;
/** Longer than the polling interval of any data that is shown. */
const STALE_MS = 30_000;
/** The member status whose colour and symbol each other status takes. */
const TONES = new Map([
  ["passing", "alive"],
  ["warning", "suspect"],
  ["degraded", "suspect"],
  ["failing", "dead"],
  ["isolated", "dead"],
  ["draining", "left"],
  ["removed", "left"],
]);

/**
 * A name, key or value that a user chose. It keeps its spaces and cannot affect the text around it.
 * @param {string} text
 */
export function literal(text) {
  return h("bdi", { class: "literal" }, printable(text));
}

/**
 * A message of the API as a sentence, with its `bruit` commands, settings and scopes as code.
 * @param {string} text
 */
export function message(text) {
  const parts = sentence(text).split(/`(bruit [^`]*|[a-z_.]+(?::[^`]*)?)`/);
  return parts.map((part, i) => (i % 2 === 1 ? h("code", {}, part) : part));
}

/**
 * A button that `aria-disabled` disables, which unlike `disabled` lets it keep the focus.
 * @param {string} label
 * @param {() => void} action
 * @param {import("../dom.js").Properties} [properties]
 */
export function button(label, action, properties = {}) {
  const element = h("button", { "data-id": label, type: "button", ...properties }, label);
  element.addEventListener("click", (event) => (element.hasAttribute("aria-disabled") ? event.preventDefault() : action()));
  return element;
}

/** @param {string} status @param {string} [text] */
export function statusLabel(status, text = status) {
  return h("span", { class: `says ${TONES.get(status) ?? status}` }, text);
}

/**
 * Returns the rows whose text contains every word of the filter, in any case.
 * @template T
 * @param {T[]} rows
 * @param {string} filter
 * @param {(row: T) => string} textOf
 */
export function matching(rows, filter, textOf) {
  const words = filter.toLowerCase().split(/\s+/);
  return rows.filter((row) => {
    const text = textOf(row).toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

/** Returns each tag as a plain word or `key=value`. @param {Record<string, string>} tags */
export function tagWords(tags) {
  return Object.entries(tags).map(([key, value]) => (value === "" ? key : `${key}=${value}`));
}

/** @param {string[]} tags @param {number} limit */
export function tagList(tags, limit) {
  const items = tags.slice(0, limit).map((tag) => {
    const [key, value] = tag.split(/=(.*)/s);
    if (value === undefined) return h("li", {}, literal(key));
    return h("li", {}, h("span", { class: "soft" }, literal(key), "="), literal(value));
  });
  return h("ul", { class: "tags" }, ...items, tags.length > limit ? h("li", {}, `+${tags.length - limit} more`) : null);
}

/** @param {([string, Child] | null)[]} rows */
export function facts(...rows) {
  const items = rows.filter((row) => row !== null).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", { class: "facts" }, ...items);
}

/**
 * Takes the place of a table that has no rows.
 * @param {string} title
 * @param {...Child} explanation
 */
export function placeholder(title, ...explanation) {
  return h("div", { class: "placeholder" }, h("h3", {}, title), h("p", {}, ...explanation));
}

/**
 * Explains why a resource has no data, or why its data is out of date. Returns null if it is current.
 * @param {Resource<unknown>} resource
 * @param {Context} context
 */
export function loadState(resource, { online, now }) {
  const { data, problem } = resource;
  // A background tab does not poll, so its data may be much older than the loss of the connection.
  const isStale = online ? problem !== null : resource.age(now) > STALE_MS;
  if (data) return isStale ? h("p", { class: "problem" }, `Not refreshed for ${age(resource.age(Date.now()))}.`) : null;
  if (!online) return h("p", { class: "soft load-state" }, "Unavailable until the agent responds.");
  if (problem) return h("p", { class: "problem load-state" }, "Unavailable. ", ...message(problem.detail));
  return h("p", { class: "soft load-state" }, "Loading…");
}

/**
 * A link to another page of a table. Without a URL it is disabled, but keeps the focus.
 * @param {string} label
 * @param {string | null} url
 */
export function pageLink(label, url) {
  return h("a", { class: "button", role: "link", href: url, tabindex: 0, "aria-disabled": url ? null : "true" }, label);
}

/**
 * Returns the rows of the page that the parameter `page` selects, and the contents of the pager.
 * @template T
 * @param {T[]} all
 * @param {string} view
 * @param {URLSearchParams} params
 */
export function paginate(all, view, params) {
  const pages = Math.max(1, Math.ceil(all.length / PAGE_SIZE));
  const page = Math.min(pages, Math.max(1, Math.floor(Number(params.get("page"))) || 1));
  const [start, end] = [(page - 1) * PAGE_SIZE, Math.min(all.length, page * PAGE_SIZE)];
  /** @param {number} to */
  const url = (to) => (to < 1 || to > pages ? null : href(view, { page: to > 1 ? String(to) : null }, params));
  const range = h("span", { class: "soft" }, `${integer(start + 1)}–${integer(end)} of ${integer(all.length)}`);
  const links = pages > 1 ? [range, pageLink("Previous", url(page - 1)), pageLink("Next", url(page + 1))] : [];
  return { rows: all.slice(start, end), links };
}

/** A text field whose value is a parameter of the URL. */
export class SearchField {
  element;
  #timer = 0;
  /** Whether the current history entry was made by typing, in which case more typing replaces it. */
  #ownsEntry = false;

  /** @param {string} label @param {(text: string) => string} urlOf */
  constructor(label, urlOf) {
    this.element = h("input", { type: "search", "aria-label": label, placeholder: label, spellcheck: "false" });
    set(this.element, "autocapitalize", "off");
    const apply = () => {
      this.#cancel();
      navigate(urlOf(this.element.value), { replace: this.#ownsEntry });
      this.#ownsEntry = true;
    };
    this.element.addEventListener("input", () => {
      this.#cancel();
      this.#timer = window.setTimeout(apply, TYPING_PAUSE_MS);
    });
    // Not on `change`, which also fires when a click on a row begins, and would replace that row before the click ends.
    this.element.addEventListener("keydown", ({ key }) => key === "Enter" && this.#timer && apply());
  }

  /** @param {string} text The value in the URL, after a navigation. */
  show(text) {
    this.#cancel();
    this.#ownsEntry = false;
    if (this.element.value !== text) this.element.value = text;
  }

  #cancel() {
    window.clearTimeout(this.#timer);
    this.#timer = 0;
  }
}

/** A scrollable table whose rows each have a link in their heading. The arrow keys move between those links. */
export function tableArea() {
  const area = h("div", { class: "table-area" });
  area.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const links = [...area.querySelectorAll("tbody th a")];
    const index = links.findIndex((link) => link === event.target);
    if (!step || index < 0) return;
    event.preventDefault();
    /** @type {HTMLElement | undefined} */ (links[index + step])?.focus();
  });
  area.addEventListener("click", ({ target }) => {
    const isSelectingText = getSelection()?.isCollapsed === false;
    if (!(target instanceof Element) || target.closest("a, pre") || isSelectingText) return;
    target.closest("tbody tr")?.querySelector("a")?.click();
  });
  return area;
}

/** The pane with the details of the selected row. It takes the focus when it opens, and returns it when it closes. */
export class DetailsPane {
  #title = h("h2", { tabindex: -1 });
  #close = h("a", { class: "button close", "aria-label": "Close the details" }, "✕");
  element;
  #list;
  /** @type {string | null} */
  #selected = null;

  /** @param {string} label @param {HTMLElement} list The element with the rows. @param {...Child} content */
  constructor(label, list, ...content) {
    this.#list = list;
    const header = h("header", {}, this.#title, this.#close);
    this.element = h("aside", { class: "card details", "aria-label": label, hidden: true }, header, ...content);
  }

  /**
   * @param {string | null} selected The `data-id` of the selected row.
   * @param {string} title
   * @param {string} closeUrl
   */
  show(selected, title, closeUrl) {
    const [previous, hadFocus] = [this.#selected, this.element.contains(document.activeElement)];
    this.#selected = selected;
    this.element.hidden = selected === null;
    say(this.#title, printable(title));
    set(this.#close, "href", closeUrl);
    if (selected === previous) return;
    this.element.scrollTop = 0;
    if (selected !== null) return this.focus();
    if (!hadFocus && document.activeElement !== document.body) return;
    const row = [...this.#list.querySelectorAll("tr")].find((row) => row.dataset.id === previous);
    (row?.querySelector("a") ?? this.#list.querySelector("input"))?.focus();
  }

  focus() {
    this.#title.focus();
  }

  close() {
    if (this.#selected !== null) navigate(this.#close.hash);
  }
}
