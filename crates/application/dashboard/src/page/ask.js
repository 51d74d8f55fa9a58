// Requests to the HTTP API.

import { fetchWithToken } from "./token.js";

/** @typedef {{code: string, detail: string}} Problem The `code` is the API's, or `NO_RESPONSE`. */

export const NO_RESPONSE = "no-response";
/** A request to a frozen server or over a broken link would otherwise wait for minutes. */
const TIMEOUT_MS = 30_000;

/**
 * Sends a request and parses its JSON response. Never throws.
 * @param {string} path
 * @param {{method?: string, body?: unknown, signal?: AbortSignal}} [options]
 * @returns {Promise<{data: any, problem: Problem | null}>}
 */
export async function request(path, { method = "GET", body, signal } = {}) {
  const json = body === undefined ? undefined : { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  try {
    const response = await fetchWithToken(path, { method, ...json, signal: AbortSignal.any([signal ?? timeout, timeout]) });
    if (response.ok) return { data: await response.json(), problem: null };
    const { code = "", detail = `the server returned status ${response.status}` } = await response.json().catch(() => ({}));
    return { data: null, problem: { code, detail } };
  } catch {
    return { data: null, problem: { code: NO_RESPONSE, detail: "the server is not responding" } };
  }
}
