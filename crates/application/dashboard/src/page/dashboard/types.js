// The API responses that the dashboard uses. `/v1/openapi.json` describes their fields. This file has no code.

/** @typedef {{ok: boolean, ready: boolean, problems: Record<string, string>, database: string | null}} Health */

/**
 * `GET /v1/members/{name}/why`.
 * @typedef {{phi: number | null, case: Suspicion | null}} Explanation
 */
/**
 * @typedef {object} Suspicion
 * @property {number} at_ms
 * @property {number} incarnation
 * @property {string | null} heard_from
 * @property {{node: string, at_ms: number}[]} accusers
 * @property {number} own_health
 * @property {{at_ms: number, what: string, helper: string | null}[]} own_probe
 * @property {number | null} phi
 * @property {{at_ms: number, how: string, heard_from: string | null} | null} end
 */

/** @typedef {{namespace?: string, key: string, value: string, version: number}} StateValue */
/** @typedef {{generation: number, version: number, values: StateValue[]}} Endpoint */

/**
 * A key of the key-value store. One of `value` and `value_base64` is set, and may be truncated.
 * @typedef {object} Entry
 * @property {string} key
 * @property {string} [value]
 * @property {string} [value_base64]
 * @property {number} size
 * @property {string} version
 * @property {string} by
 * @property {number} at_ms
 * @property {number | null} left_ms
 */
/** @typedef {{keys: Entry[], prefixes?: string[], next: string | null}} Listing */

/**
 * `GET /v1/database`.
 * @typedef {object} Replica
 * @property {string} state
 * @property {string} stage
 * @property {string | null} reason
 * @property {number | null} progress
 * @property {number | null} last_comparison_ms
 * @property {number} keys
 * @property {number} bytes
 * @property {number} max
 * @property {string[]} members
 */

/** @typedef {{name: string, healthy: number, instances: number}} ServiceSummary */
/**
 * An instance of a service.
 * @typedef {object} Instance
 * @property {string} service
 * @property {string} node
 * @property {string} id
 * @property {number} weight
 * @property {Record<string, string>} [meta]
 * @property {string} address
 * @property {number} port
 * @property {Record<string, string>} tags
 * @property {string} status
 * @property {boolean} healthy
 * @property {string} [reason]
 */
/**
 * `GET /v1/services`, which has `services`, or `GET /v1/services/{name}`, which has `instances`.
 * @typedef {{stale: boolean, services?: ServiceSummary[], instances?: Instance[]}} ServiceListing
 */

/**
 * What the views know about the agent when they render.
 * @typedef {object} Context
 * @property {URLSearchParams} params The parameters in the URL.
 * @property {string} me The agent's name.
 * @property {boolean} partial Whether the agent uses partial membership.
 * @property {boolean} online
 * @property {number} now Unix time in milliseconds. It stops while the connection is lost, so that durations stop too.
 */

export {};
