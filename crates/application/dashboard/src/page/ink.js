// Canvas helpers. Colours are read from the style sheet and cached until the theme changes.

const NAMES = /** @type {const} */ ([
  "ink",
  "soft",
  "line",
  "paper",
  "alive",
  "suspect",
  "dead",
  "left",
  "swim",
  "state",
  "event",
  "other",
  "hop-0",
  "hop-1",
  "hop-2",
  "hop-3",
  "hop-4",
  "chart-s",
  "chart-i",
  "chart-r",
]);

/** @typedef {typeof NAMES[number]} Ink */

/** @type {Map<Ink, string>} */
const colours = new Map();

/** @param {Ink} name */
export function ink(name) {
  if (colours.size === 0) refreshInk();
  return colours.get(name) ?? "#888";
}

/** Reloads the colours. It uses a probe element, because reading a custom property does not resolve `light-dark()`. */
export function refreshInk() {
  const probe = document.body.appendChild(document.createElement("i"));
  for (const name of NAMES) {
    probe.style.setProperty("color", `var(--${name})`);
    colours.set(name, getComputedStyle(probe).color);
  }
  probe.remove();
}

/**
 * Sizes a canvas for the device pixel ratio and clears it. The returned context draws in CSS pixels.
 * @param {HTMLCanvasElement} canvas
 * @param {number} width
 * @param {number} height
 */
export function sharpen(canvas, width, height) {
  const ratio = Math.min(window.devicePixelRatio || 1, 2);
  const [w, h] = [Math.round(width * ratio), Math.round(height * ratio)];
  if (canvas.width !== w || canvas.height !== h) [canvas.width, canvas.height] = [w, h];
  const context = canvas.getContext("2d");
  if (!context) throw new Error("no canvas");
  context.setTransform(ratio, 0, 0, ratio, 0, 0);
  context.clearRect(0, 0, width, height);
  return context;
}
