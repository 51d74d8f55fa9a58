// Formats numbers, times and names for display.

/** @param {number} ms */
export function duration(ms) {
  if (!Number.isFinite(ms)) return "-";
  if (ms > 0 && ms < 1) return `${Math.round(ms * 1_000)} µs`;
  if (ms > 0 && ms < 10) return `${ms.toFixed(1)} ms`;
  if (ms < 1_000) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 60_000) return `${(ms / 1_000).toFixed(ms < 10_000 ? 1 : 0)} s`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min ${Math.floor((ms % 60_000) / 1_000)} s`;
  return `${Math.floor(ms / 3_600_000)} h ${Math.floor((ms % 3_600_000) / 60_000)} min`;
}

/** @param {number} n */
export function bytes(n) {
  if (n < 1_000) return `${Math.round(n)} B`;
  return n < 1_000_000 ? `${(n / 1_000).toFixed(1)} kB` : `${(n / 1_000_000).toFixed(1)} MB`;
}

const compactFormat = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/**
 * Formats a number compactly, to fit beside a node.
 * @param {number} n
 */
export function figure(n) {
  const size = Math.abs(n);
  return size !== 0 && (size < 1e-3 || size >= 1e15) ? n.toExponential(1) : compactFormat.format(n);
}

/** @param {number} at_ms Unix time in milliseconds. */
export function clockTime(at_ms) {
  return new Date(at_ms).toLocaleTimeString("en-GB");
}

/**
 * Returns the length of the prefix that can be dropped from all names, such as "node-" for "node-1" to "node-24".
 * @param {string[]} names
 */
export function alike(names) {
  if (names.length < 2) return 0;
  let length = 0;
  while (names.every((name) => name[length] !== undefined && name[length] === names[0][length])) length += 1;
  // Do not split a number.
  const digits = /\d*$/.exec(names[0].slice(0, length))?.[0].length ?? 0;
  return names.every((name) => name.length > length - digits) ? length - digits : 0;
}

/**
 * @param {number} n
 * @param {string} noun
 */
export function count(n, noun) {
  return `${n} ${noun}${n === 1 ? "" : "s"}`;
}

/**
 * Shortens a text with an ellipsis. The default length suits a notice.
 * @param {string} text
 * @param {number} [maxLength] In characters.
 */
export function shorten(text, maxLength = 40) {
  const characters = [...text];
  return characters.length > maxLength ? `${characters.slice(0, maxLength - 1).join("")}…` : text;
}

/**
 * Shortens a text, but keeps the place at which it differs from the most similar of the others.
 * @param {string} text
 * @param {string[]} others
 * @param {number} maxLength In characters.
 */
export function distinguish(text, others, maxLength) {
  const characters = [...text];
  const differences = others.filter((other) => other !== text).map((other) => [...other]).map((other) => {
    const index = characters.findIndex((character, i) => character !== other[i]);
    return index < 0 ? characters.length : index;
  });
  const differsAt = Math.max(0, ...differences);
  if (characters.length <= maxLength || differsAt < maxLength - 1) return shorten(text, maxLength);
  const rest = characters.slice(Math.min(differsAt, characters.length - maxLength + 1)).join("");
  return `…${shorten(rest, Math.max(2, maxLength - 1))}`;
}
