// A card of form fields that is updated in place, so that a change does not move the keyboard focus.

import { h, say, set } from "../page/dom.js";

/**
 * @typedef {object} Field
 * @property {string} id
 * @property {string} label
 * @property {string} value
 * @property {(value: string, input: HTMLInputElement) => void} apply Called when the user changes the value.
 * @property {(string | [value: string, text: string])[]} [options] The choices of a list. The current value is added if missing.
 * @property {Record<string, string | number | undefined>} [input] The attributes of an input, if the field is not a list.
 * @property {"half" | "wide" | "full"} [size] The default is a third of the card.
 */
/** @typedef {{field: Field, label: HTMLElement, text: HTMLElement, control: HTMLInputElement | HTMLSelectElement}} Row */

export class Form {
  #heading = h("h2", {});
  #fields = h("div", { class: "fields" });
  element = h("section", { class: "card" }, this.#heading, this.#fields);
  /** The rows by a key that changes whenever a row needs another control. @type {Map<string, Row>} */
  #rows = new Map();

  /** @param {string} heading @param {Field[]} fields */
  show(heading, fields) {
    say(this.#heading, heading);
    const keys = fields.map(({ id, options, input }) => JSON.stringify([id, options, input]));
    for (const [key, row] of this.#rows) {
      if (keys.includes(key)) continue;
      row.label.remove();
      this.#rows.delete(key);
    }
    fields.forEach((field, i) => {
      const row = this.#rows.get(keys[i]) ?? createRow(field);
      this.#rows.set(keys[i], row);
      if (!row.label.parentNode) this.#fields.insertBefore(row.label, this.#fields.children[i] ?? null);
      updateRow(row, field);
    });
  }
}

/** @param {Field} field @returns {Row} */
function createRow(field) {
  const { id, options, input } = field;
  const choices = options?.map((option) => (typeof option === "string" ? [option, option] : option));
  const control = choices
    ? h("select", { id }, ...choices.map(([value, text]) => h("option", { value }, text)))
    : h("input", { id, ...input });
  const text = h("span", {});
  const row = { field, text, control, label: h("label", { for: id }, text, control) };
  control.addEventListener("change", () => {
    if (!control.reportValidity()) return;
    // A browser also accepts numbers such as 1e2, which the server does not.
    if (control.type === "number" && control.value) control.value = String(Number(control.value));
    row.field.apply(control.value, /** @type {HTMLInputElement} */ (control));
  });
  return row;
}

/** @param {Row} row @param {Field} field */
function updateRow(row, field) {
  const { control } = row;
  const { value, label, size = "" } = (row.field = field);
  say(row.text, label);
  set(row.label, "class", `field ${size}`);
  if (control instanceof HTMLSelectElement) {
    for (const option of control.querySelectorAll("option.unlisted")) option.remove();
    const isListed = [...control.options].some((option) => option.value === value);
    if (!isListed) control.prepend(h("option", { value, class: "unlisted" }, value));
  }
  if (control.type !== "file" && control.value !== value) control.value = value;
}
