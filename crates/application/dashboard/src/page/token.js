// The bearer token of this page. It is kept only in memory, so reloading the page forgets it.

/** @typedef {{writable: boolean, token?: string, scopes?: string[]}} Access `GET /v1/access`. */

/** @type {string | null} */
let token = null;
/** Whether the server requires a token that the page does not have. No request is sent meanwhile. */
let isLocked = false;
/** @type {(reason: string) => void} */
let onLock = () => {};

/** @param {(reason: string) => void} listener Called when a token is needed. The reason is empty if there was none before. */
export function watchLock(listener) {
  onLock = listener;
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
  // Every page needs the snapshot, so a token that may no longer read it is as good as revoked.
  const isRefused = response.status === 401 || (response.status === 403 && sent !== null && path === "/v1/picture");
  if (isRefused && sent === token && !isLocked) {
    [token, isLocked] = [null, true];
    onLock(sent === null ? "" : "The token has been revoked, or may no longer read.");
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
