// Updates the DOM in place, so that a refresh does not disturb the focus, a text selection or a click in progress.

import { set } from "../dom.js";

/** @typedef {Node | string | null} Child */

/**
 * Makes the children of `parent` equal to `children`. An existing element is reused if it has the same `data-id`, or if it has
 * none and the same position and tag. A reused element keeps its listeners, so an element with a listener needs a `data-id`.
 * @param {Element} parent
 * @param {...Child} children
 */
export function patch(parent, ...children) {
  const focused = document.activeElement;
  const nodes = children.filter((child) => child !== null).map((child) => (typeof child === "string" ? new Text(child) : child));
  patchChildren(parent, nodes);
  // Moving an element takes the focus from it.
  if (focused !== document.activeElement && focused instanceof HTMLElement && focused.isConnected) {
    focused.focus({ preventScroll: true });
  }
}

/** @param {Node} node */
function idOf(node) {
  return node instanceof Element ? node.getAttribute("data-id") : null;
}

/** @param {Element} parent @param {Node[]} wanted */
function patchChildren(parent, wanted) {
  const byId = new Map([...parent.children].map((child) => [idOf(child), child]));
  wanted.forEach((node, i) => {
    const [id, current] = [idOf(node), parent.childNodes[i] ?? null];
    const candidate = id === null ? current : byId.get(id);
    const reused = candidate?.nodeName === node.nodeName && idOf(candidate) === id ? candidate : null;
    if (!reused || reused !== current) parent.insertBefore(reused ?? node, current);
    if (reused) patchNode(reused, node);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/** @param {Node} node @param {Node} wanted */
function patchNode(node, wanted) {
  if (node.isEqualNode(wanted)) return;
  if (node instanceof Element && wanted instanceof Element) {
    for (const name of new Set([...node.getAttributeNames(), ...wanted.getAttributeNames()])) {
      set(node, name, wanted.getAttribute(name));
    }
    patchChildren(node, [...wanted.childNodes]);
  } else node.nodeValue = wanted.nodeValue;
}
