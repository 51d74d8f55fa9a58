// The API responses that the dashboard uses. `/v1/openapi.json` describes their fields. This file has no code.

/**
 * `GET /v1/health`.
 * @typedef {object} Health
 * @property {boolean} ok
 * @property {boolean} ready
 * @property {Record<string, boolean>} checks
 * @property {Record<string, string>} problems
 * @property {string | null} database
 */

/**
 * `GET /v1/members/{name}/why`.
 * @typedef {{phi: number | null, report: Report}} Explanation
 */
/**
 * The text that `bruit why` prints.
 * @typedef {object} Report
 * @property {string} summary
 * @property {string[]} findings
 * @property {string} heading
 * @property {{offset_ms: number, text: string}[]} steps
 * @property {string[]} notes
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
 * @property {string} [stale]
 * @property {number} keys
 * @property {number} bytes
 * @property {number} max
 * @property {string[]} members
 */

/** @typedef {{passing: number, warning: number, failing: number, draining: number}} Counts */
/** @typedef {{name: string, instances: Counts, tags?: string[]}} ServiceOverview */
/** @typedef {{name: string, status: string, instances: Counts, failing_services: string[]}} MemberOverview */
/** @typedef {{subject: string, text: string}} Notice */
/** @typedef {{members: MemberOverview[], services?: ServiceOverview[], stale: boolean, notices?: Notice[]}} Overview `GET /v1/overview`. */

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
 * @property {string[]} [tag_list]
 * @property {string} [reason]
 * @property {string} [drain_reason]
 */
/**
 * `GET /v1/overview/services`, which has `services`, or `GET /v1/services/{name}`, which has `instances`.
 * @typedef {{stale: boolean, services?: ServiceOverview[], instances?: Instance[]}} ServiceListing
 */

/**
 * A check of this agent. Without `instance`, it applies to all instances of the node.
 * @typedef {object} Check
 * @property {string} id
 * @property {string} [instance]
 * @property {string} [name]
 * @property {string} kind
 * @property {string} [target]
 * @property {number} [ttl_ms]
 * @property {string} status
 * @property {string} [reason]
 * @property {string} output
 * @property {number} changed_at_ms
 */

/**
 * A change of an instance or, without `service`, of a member.
 * @typedef {object} Change
 * @property {number} at_ms
 * @property {string} node
 * @property {string} [service]
 * @property {string} [id]
 * @property {string} [previous]
 * @property {string} status
 * @property {string} [reason]
 * @property {number} dropped_before
 */
/** @typedef {{changes: Change[], dropped: number, lagged: boolean}} Changes `GET /v1/changes`. */

/**
 * What the views know about the agent when they render.
 * @typedef {object} Context
 * @property {URLSearchParams} params The parameters in the URL.
 * @property {string} me The agent's name.
 * @property {boolean} partial Whether the agent uses partial membership.
 * @property {boolean} online
 * @property {boolean} isCutOff Whether the agent has lost contact with the other members.
 * @property {number} now Unix time in milliseconds. It stops while the connection is lost, so that durations stop too.
 * @property {number} agentNow The same moment on the agent's clock, which may differ from the browser's.
 */

export {};
