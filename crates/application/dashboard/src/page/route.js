// The state of the page that is kept in the URL's fragment: `#view?name=value`.

/** @typedef {{view: string, params: URLSearchParams}} Route */
/** @typedef {Record<string, string | null>} Changes Parameters to set. An empty or null value removes the parameter. */

/** @type {() => void} */
let listener = () => {};

/** @returns {Route} The view is empty if the URL names none. */
export function currentRoute() {
  const [view, ...query] = location.hash.slice(1).split("?");
  return { view, params: new URLSearchParams(query.join("?")) };
}

/**
 * Returns the URL of a view.
 * @param {string} view
 * @param {Changes} [changes]
 * @param {URLSearchParams} [base] The parameters to start from.
 */
export function href(view, changes = {}, base = undefined) {
  const params = new URLSearchParams(base);
  for (const [name, value] of Object.entries(changes)) {
    if (value) params.set(name, value);
    else params.delete(name);
  }
  // Slashes are legal in a fragment, and keys are easier to read with them.
  const query = params.toString().replaceAll("%2F", "/");
  return query ? `#${view}?${query}` : `#${view}`;
}

/**
 * Goes to a URL that `href` returned.
 * @param {string} url
 * @param {{replace?: boolean}} [options] `replace` overwrites the current history entry instead of adding one.
 */
export function navigate(url, { replace = false } = {}) {
  if (url === location.hash) return;
  if (replace) history.replaceState(null, "", url);
  else history.pushState(null, "", url);
  listener();
}

/** @param {() => void} onChange Called after each navigation, including back and forward. */
export function watchRoute(onChange) {
  listener = onChange;
  window.addEventListener("hashchange", onChange);
}
