// The values of the key-value store, which are arbitrary bytes. None is ever interpreted as markup.

import { h } from "../dom.js";
import { integer, size } from "./format.js";
import { button } from "./widgets.js";

/** @import {Entry} from "./types.js" */

/** @typedef {{value?: string, value_base64?: string}} Value A value as the API has it. */
/** @typedef {"text" | "crlf" | "base64"} Encoding How the contents of a text area map to bytes. */
/** @typedef {{encoding: Encoding, text: string}} Editable */

/** How much of a value is shown. Laying out 1 MiB would block the page. */
const MAX_TEXT_CHARS = 16_384;
const MAX_DUMP_BYTES = 512;
const DUMP_COLUMNS = 8;
/** Long enough for the browser to have started a download. */
const DOWNLOAD_URL_LIFETIME_MS = 10_000;

/**
 * Returns the value as text, or null if it is not UTF-8 or has control characters other than tabs and line breaks.
 * @param {Value} value
 */
export function textOf({ value }) {
  return value === undefined || /[^\P{Cc}\t\r\n]/u.test(value) ? null : value;
}

/** @param {Value} value */
function bytesOf({ value, value_base64 = "" }) {
  if (value !== undefined) return new TextEncoder().encode(value);
  return Uint8Array.from(atob(value_base64), (char) => char.charCodeAt(0));
}

/** @param {Value} a @param {Value} b */
export function hasSameValue(a, b) {
  const [x, y] = [bytesOf(a), bytesOf(b)];
  return x.length === y.length && x.every((byte, i) => byte === y[i]);
}

/** @param {Uint8Array} bytes */
function toBase64(bytes) {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/**
 * Returns the start of the value, as text or as a hex dump.
 * @param {Entry} entry
 */
export function valueView(entry) {
  if (entry.size === 0) return [h("p", { class: "soft" }, "The value is empty.")];
  const text = textOf(entry);
  const shown = text?.slice(0, MAX_TEXT_CHARS) ?? hexDump(bytesOf(entry).subarray(0, MAX_DUMP_BYTES));
  const isTruncated = text === null ? entry.size > MAX_DUMP_BYTES : text.length > MAX_TEXT_CHARS;
  const start = text === null ? size(MAX_DUMP_BYTES) : `${integer(MAX_TEXT_CHARS)} characters`;
  const rest = button("Download all of it", () => download(entry), { class: "quiet" });
  const label = text === null ? "Stored value (binary)" : "Stored value";
  return [
    h("p", { class: "soft small" }, label),
    h("pre", { class: "stored-value", tabindex: 0, role: "group", "aria-label": label }, shown),
    isTruncated ? h("p", { class: "soft small" }, `The first ${start} of ${size(entry.size)}. `, rest) : null,
  ];
}

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const hex = (/** @type {number} */ n, /** @type {number} */ digits) => n.toString(16).padStart(digits, "0");
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += DUMP_COLUMNS) {
    const row = [...bytes.subarray(offset, offset + DUMP_COLUMNS)];
    const ascii = row.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${hex(offset, 4)}  ${row.map((byte) => hex(byte, 2)).join(" ").padEnd(3 * DUMP_COLUMNS)} ${ascii}`);
  }
  return lines.join("\n");
}

/**
 * Saves the value as a file.
 * @param {Entry} entry
 */
export function download(entry) {
  const url = URL.createObjectURL(new Blob([bytesOf(entry)], { type: "application/octet-stream" }));
  h("a", { href: url, download: entry.key.split("/").at(-1) || "value" }).click();
  window.setTimeout(() => URL.revokeObjectURL(url), DOWNLOAD_URL_LIFETIME_MS);
}

/**
 * Returns the value in a form that a text area preserves. It turns every line break into LF, so mixed ones need base64.
 * @param {Value} value
 * @returns {Editable}
 */
export function toEditable(value) {
  const text = textOf(value);
  if (text !== null && !text.includes("\r")) return { encoding: "text", text };
  if (text !== null && !/\r(?!\n)|(?<!\r)\n/.test(text)) return { encoding: "crlf", text: text.replaceAll("\r", "") };
  return { encoding: "base64", text: value.value_base64 ?? toBase64(bytesOf(value)) };
}

/**
 * Returns the value field of a change. Throws unless `isValid`.
 * @param {Editable} editable
 * @returns {Value}
 */
export function fromEditable({ encoding, text }) {
  // Unlike the API, `atob` accepts white space and missing padding.
  if (encoding === "base64") return { value_base64: btoa(atob(text)) };
  return { value: encoding === "crlf" ? text.replaceAll("\n", "\r\n") : text };
}

/** @param {Editable} editable */
export function isValid(editable) {
  try {
    fromEditable(editable);
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns the value in another encoding, or null if it is not text. Between the two encodings of text, this converts the line
 * breaks. To and from base64 it keeps every byte, so a value with line breaks gets the encoding of text that has them.
 * Invalid base64 has no bytes, and stays as it was typed.
 * @param {Editable} editable
 * @param {Encoding} encoding
 * @returns {Editable | null}
 */
export function convert(editable, encoding) {
  if (!isValid(editable) || ![encoding, editable.encoding].includes("base64")) return { encoding, text: editable.text };
  const bytes = bytesOf(fromEditable(editable));
  if (encoding === "base64") return { encoding, text: toBase64(bytes) };
  const value = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  const converted = toEditable({ value });
  if (converted.encoding === "base64" || !hasSameValue({ value }, fromEditable(editable))) return null;
  return value.includes("\n") ? converted : { encoding, text: value };
}
