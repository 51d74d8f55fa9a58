// The bearer token of this page. It is kept only in memory, so reloading the page forgets it.

/** @typedef {{writable: boolean, token?: string, scopes?: string[]}} Access `GET /v1/access`. */
/** @typedef {"optional" | "required" | "revoked"} Need */

/** @type {string | null} */
let token = null;
/** Whether the server requires a token that the page does not have. No request is sent meanwhile. */
let isLocked = false;
/** Whether the server has stopped accepting the token. That ends the session, and the page is about to be reloaded. */
let hasEnded = false;
/** @type {(need: Need) => void} */
let onNeed = () => {};

/** @param {(need: Need) => void} listener Called when the page needs a token. */
export function watchNeed(listener) {
  onNeed = listener;
}

/** Offers a sign-in on a page that can read without one. */
export function askForToken() {
  onNeed("optional");
}

export function isRevoked() {
  return hasEnded;
}

/** @param {string} secret */
export function setToken(secret) {
  [token, isLocked] = [secret, false];
}

export function usesTokens() {
  return token !== null || isLocked;
}

/**
 * Like `fetch`, but adds the token, and asks for one if the server refuses the request for the lack of it.
 * @param {string} path
 * @param {RequestInit & {headers?: Record<string, string>}} [options]
 */
export async function fetchWithToken(path, options = {}) {
  if (isLocked) throw new Error("a token is required");
  const sent = token;
  const headers = sent === null ? options.headers : { ...options.headers, authorization: `Bearer ${sent}` };
  const response = await fetch(path, { ...options, headers });
  // A token that may no longer read is as good as revoked. A tab that follows another's stream finds that out when it polls.
  const isRead = ["/v1/picture", "/v1/health"].includes(path);
  const isRefused = response.status === 401 || (response.status === 403 && sent !== null && isRead);
  if (isRefused && sent === token && !isLocked) {
    [token, isLocked, hasEnded] = [null, true, sent !== null];
    onNeed(hasEnded ? "revoked" : "required");
  }
  return response;
}

/**
 * Returns whether the caller may write a key of the key-value store.
 * @param {Access} access
 * @param {string | null} key Null for any key.
 */
export function mayWriteKey({ writable, scopes }, key) {
  const PREFIXED = "write:kv:";
  const covers = (/** @type {string} */ scope) =>
    ["admin", "write", "write:kv"].includes(scope) ||
    (scope.startsWith(PREFIXED) && (key === null || key.startsWith(scope.slice(PREFIXED.length))));
  return scopes ? scopes.some(covers) : writable;
}
