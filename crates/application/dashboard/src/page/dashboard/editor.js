// The form that creates or changes a key.

import { h } from "../dom.js";
import { ttlText } from "./format.js";
import { fromEditable, toEditable } from "./value.js";

/** @import {Entry} from "./types.js" */

/** @typedef {{key: string, encoding: string, text: string, ttl: string}} Contents */

export class Editor {
  #key = h("input", { name: "key", required: true, spellcheck: "false", autocapitalize: "off", autocomplete: "off" });
  #value = h("textarea", { name: "value", rows: 9, spellcheck: "false", autocapitalize: "off" });
  #encoding = h(
    "select",
    { name: "encoding" },
    h("option", { value: "text" }, "Text"),
    h("option", { value: "crlf" }, "Text with CRLF"),
    h("option", { value: "base64" }, "Base64"),
  );
  #ttl = h("input", { name: "ttl", placeholder: "none", spellcheck: "false", autocapitalize: "off", autocomplete: "off" });
  #keyField = field("Key", this.#key);
  #isChanged = false;
  /** The container of the form's messages and buttons. */
  footer = h("div");
  element;

  /** @param {() => void} onSubmit */
  constructor(onSubmit) {
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault();
      onSubmit();
    };
    const options = h("div", { class: "row" }, field("Encoding", this.#encoding), field("TTL, such as 30s or 2h", this.#ttl));
    const fields = [this.#keyField, field("Value", this.#value), options];
    this.element = h("form", { class: "editor", hidden: true, submit }, ...fields, this.footer);
    this.element.addEventListener("input", () => (this.#isChanged = true));
  }

  /**
   * Opens the form for a new key.
   * @param {string} prefix
   */
  create(prefix) {
    this.#open(prefix, { encoding: "text", text: "" }, "");
    this.#keyField.hidden = false;
    this.#key.focus();
  }

  /**
   * Opens the form for an existing key. A write replaces the TTL, so the form starts with the time that remains.
   * @param {Entry} entry
   * @param {number | null} remainingMs
   */
  edit(entry, remainingMs) {
    this.#open(entry.key, toEditable(entry), remainingMs === null ? "" : ttlText(remainingMs));
    this.#keyField.hidden = true;
    this.#value.focus();
  }

  /** Returns the contents of the form if the user has changed them, or else null. @returns {Contents | null} */
  unsaved() {
    if (this.element.hidden || !this.#isChanged) return null;
    return { key: this.#key.value, encoding: this.#encoding.value, text: this.#value.value, ttl: this.#ttl.value };
  }

  /** Reopens the form for an existing key with contents that were not saved. @param {Contents} contents */
  resume({ key, ttl, ...value }) {
    this.#open(key, value, ttl);
    this.#keyField.hidden = this.#isChanged = true;
  }

  close() {
    this.element.hidden = true;
    this.#value.value = "";
  }

  /** Returns the contents of the form as a change for `POST /v1/kv`. */
  change() {
    const ttl = this.#ttl.value.trim();
    return { key: this.#key.value, ...fromEditable(this.#encoding.value, this.#value.value), ...(ttl ? { ttl } : {}) };
  }

  /** @param {string} key @param {{encoding: string, text: string}} value @param {string} ttl */
  #open(key, { encoding, text }, ttl) {
    this.#key.value = key;
    this.#encoding.value = encoding;
    this.#value.value = text;
    this.#ttl.value = ttl;
    this.element.hidden = this.#isChanged = false;
  }
}

/** @param {string} label @param {HTMLElement} control */
function field(label, control) {
  return h("label", { class: "field" }, label, control);
}
