// The form that creates or changes a key. It keeps nothing itself: all input goes to the draft that it shows.

import { h, say } from "../dom.js";
import { convert, isValid } from "./value.js";

/** @import {Draft} from "./drafts.js" */
/** @import {Encoding} from "./value.js" */

const NOT_BASE64 = "The value is not valid Base64, which consists of letters, digits, + and /, in groups of four.";
const NOT_TEXT = "The value stays in Base64, because it has binary data or mixed line breaks, which a text field would alter.";

export class Editor {
  #key = h("input", { name: "key", required: true, spellcheck: "false", autocapitalize: "off", autocomplete: "off" });
  #value = h("textarea", { name: "value", rows: 9, spellcheck: "false", autocapitalize: "off" });
  #encoding = h(
    "select",
    { name: "encoding", change: () => this.#convert() },
    h("option", { value: "text" }, "Text"),
    h("option", { value: "crlf" }, "Text with CRLF"),
    h("option", { value: "base64" }, "Base64"),
  );
  #ttl = h("input", { name: "ttl", placeholder: "none", spellcheck: "false", autocapitalize: "off", autocomplete: "off" });
  #keyField = field("Key", this.#key);
  #problem = h("p", { class: "problem", role: "alert", hidden: true });
  /** @type {Draft | null} */
  #draft = null;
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
    const status = h("div", { class: "status" }, this.#problem, this.footer);
    this.element = h("form", { class: "editor", hidden: true, submit }, ...fields, status);
    this.element.addEventListener("input", () => {
      this.#draft?.edit({ key: this.#key.value, text: this.#value.value, ttl: this.#ttl.value });
      this.#report("");
    });
  }

  /** @param {Draft | null} draft Null closes the form. */
  show(draft) {
    // What is typed during a save would be lost when the form closes.
    const isSaving = draft?.state === "saving";
    this.#key.readOnly = this.#value.readOnly = this.#ttl.readOnly = this.#encoding.disabled = isSaving;
    if (draft === this.#draft) return;
    this.#draft = draft;
    this.element.hidden = draft === null;
    this.#keyField.hidden = draft?.kind !== "create";
    this.#fill();
    this.#report("");
  }

  focus() {
    (this.#keyField.hidden ? this.#value : this.#key).focus();
  }

  /** Returns whether the value can be sent, and reports why not. */
  validate() {
    const canSend = !this.#draft || isValid(this.#draft.contents);
    this.#report(canSend ? "" : NOT_BASE64);
    return canSend;
  }

  #convert() {
    if (!this.#draft) return;
    const converted = convert(this.#draft.contents, /** @type {Encoding} */ (this.#encoding.value));
    if (converted) this.#draft.edit(converted);
    else this.#report(NOT_TEXT);
    this.#fill();
  }

  #fill() {
    const { key = "", encoding = "text", text = "", ttl = "" } = this.#draft?.contents ?? {};
    this.#key.value = key;
    this.#encoding.value = encoding;
    this.#value.value = text;
    this.#ttl.value = ttl;
  }

  /** @param {string} problem */
  #report(problem) {
    this.#problem.hidden = problem === "";
    say(this.#problem, problem);
  }
}

/** @param {string} label @param {HTMLElement} control */
function field(label, control) {
  return h("label", { class: "field" }, label, control);
}
