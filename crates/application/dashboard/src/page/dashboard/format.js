// Formatting of durations, sizes and untrusted text.

/** @type {[string, number][]} */
const TIME_UNITS = [
  ["d", 86_400],
  ["h", 3_600],
  ["min", 60],
  ["s", 1],
];

/**
 * Splits a duration into the count of each unit, starting with the largest that is not zero.
 * @param {number} seconds
 */
function units(seconds) {
  const counts = TIME_UNITS.map(([unit, length], i) => ({
    unit,
    count: Math.floor((seconds % (TIME_UNITS[i - 1]?.[1] ?? Infinity)) / length),
  }));
  return counts.slice(counts.findIndex(({ count }) => count > 0));
}

/**
 * Formats a duration in at most two units, such as "3 h 5 min".
 * @param {number} ms
 */
export function age(ms) {
  const parts = units(Math.max(0, Math.floor(ms / 1_000))).slice(0, 2);
  return parts.map(({ unit, count }) => `${count} ${unit}`).join(" ");
}

/**
 * Formats a duration as the API accepts it, rounded up to a second.
 * @param {number} ms
 */
export function ttlText(ms) {
  const parts = units(Math.max(1, Math.ceil(ms / 1_000))).filter(({ count }) => count > 0);
  return parts.map(({ unit, count }) => `${count}${unit[0]}`).join(" ");
}

/**
 * Formats a size in binary units, in which the store's limits are given.
 * @param {number} bytes
 */
export function size(bytes) {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

/** @param {number} n */
export function integer(n) {
  return n.toLocaleString("en");
}

/** @param {number} n @param {string} noun In the singular. */
export function counted(n, noun) {
  return `${integer(n)} ${noun}${n === 1 ? "" : "s"}`;
}

/** @param {number} ms Unix time. It is shown in the browser's time zone. */
export function dateTime(ms) {
  // This locale has the order of ISO 8601.
  return new Date(ms).toLocaleString("sv-SE");
}

/**
 * Escapes the characters that are invisible or reorder the text around them, so that one name cannot pass for another. A text of
 * nothing but spaces is escaped too.
 * @param {string} text
 */
export function printable(text) {
  const invisible = text.trim() === "" ? /\s/g : /[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu;
  return text.replace(invisible, (char) => `\\u{${char.charCodeAt(0).toString(16)}}`);
}

/**
 * Omits the middle of a long key. Similar keys tend to differ at one end.
 * @param {string} key
 */
export function abridged(key) {
  return key.replace(/^(.{48}).{5,}(.{48})$/su, "$1…$2");
}

/**
 * Turns a message of the API, which is in lower case and has no full stop, into a sentence.
 * @param {string} message
 */
export function sentence(message) {
  // Any other first word may be a name or a key.
  const capitalised = message.replace(/^(the|no|if|check|allow|set|start|stop|raise|local|cannot|members) /, (word) => {
    return word[0].toUpperCase() + word.slice(1);
  });
  return `${printable(capitalised)}.`;
}
