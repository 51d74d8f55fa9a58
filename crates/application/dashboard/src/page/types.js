// The shapes that the server sends, and what the page makes of them. Types only: nothing here runs.

/** @typedef {"alive" | "suspect" | "dead" | "left"} Status */
/** @typedef {"runs" | "paused" | "cut" | "stopped"} Runs What is the matter with a node by our own hand. */

/** @typedef {{name: string, address: string, zone: string | null, watched: boolean, runs: Runs}} Node */

/**
 * How one node sees another. `since` is on the server's clock, in milliseconds since 1970.
 * @typedef {{status: Status, incarnation: number, since: number, by: string[] | null}} Opinion
 */
/** @typedef {Map<string, Opinion>} Row What one observer thinks of each node. */
/** @typedef {Record<string, Record<string, number | null>>} Phi By observer, then by node. */

/** @typedef {{id: string, name: string, payload: string, from: string, at_ms: number, addressed: number}} Rumor */
/** @typedef {{node: string, via: string | null, hop: number, at_ms: number, state: "infective" | "removed", removed_ms?: number}} Infection */
/** @typedef {{at: string, from: string, to: string, bytes: number, messages: string[], at_ms: number}} Packet */
/** @typedef {{packets: number, bytes: number, sampled: number, at_ms: number}} Traffic */
/** @typedef {{at: string, with: string, syn: string[], ack: string[], ack2: string[], bytes: number[], at_ms: number}} Exchange */
/**
 * A demo scene. `bound` is in milliseconds. `preparation` describes what the demo does until the scene begins.
 * @typedef {{step: string, claim: string, goal: string, bound: number, preparation?: string}} Caption
 */
/** @typedef {Caption & {seen: string, done: boolean, ok: boolean, ms: number}} Scene The result of a demo scene. */
/**
 * What a viewer reads and sees of a scene. The demo's `story.rs` describes the fields.
 * @typedef {object} Story
 * @property {string} step
 * @property {string} title
 * @property {string | null} preparation
 * @property {string | null} result
 * @property {string[]} subjects
 * @property {{symbol: import("./symbols.js").SymbolName, text: string}[]} trail
 * @property {string[]} arrows
 * @property {string[][] | null} old_links
 * @property {string | null} event
 * @property {Omit<Exchange, "at"> | null} exchange
 * @property {StateValue | null} written
 * @property {string[] | null} readers
 * @property {string[][]} healed
 * @property {string | null} replaced
 */
/** @typedef {{sides: string[][], isHealed: boolean}} Partition The groups of nodes that are drawn apart, if any. */

/** @typedef {{node: string, namespace?: string, key: string, value: string, version: number}} StateValue */
/**
 * A write. It has each running node's copy if a scene supplies them. Otherwise the page samples them.
 * @typedef {{written: StateValue, copies?: Record<string, StateValue | null>}} Write
 */
/** @typedef {{value: string, isCurrent: boolean}} KeyCopy A node's value of the written key, and whether it is the new one. */

/** @typedef {{own: number | null, average: number | null}} Has A node's number, and the average that it knows. */
/** @typedef {{number: string, group: string, nodes: Record<string, Has>}} Kept An average that somebody wants to know, and whose. */

/**
 * `GET /v1/picture`.
 * @typedef {object} Picture
 * @property {boolean} demo
 * @property {string | null} me
 * @property {"full" | "both" | "partial"} membership
 * @property {boolean} ring
 * @property {number} now_ms
 * @property {string} entry All up to this entry of the journal is in it.
 * @property {number} round_ms
 * @property {number} loss
 * @property {Node[]} nodes
 * @property {Record<string, Record<string, {status: Status, incarnation: number, since_ms: number, by: string[] | null, phi: number | null}>>} views
 * @property {Rumor[]} events
 * @property {Record<string, Infection[]>} infections
 * @property {Caption} [caption]
 * @property {Scene[]} [scenes]
 * @property {string[]} [steps]
 */

/** @typedef {{name: string, status: Status, addresses: string[], tags: Record<string, string>, incarnation: number, since_ms: number}} Member */

/**
 * One item of `GET /v1/stream`. Which fields are there depends on its kind.
 * @typedef {object} Item
 * @property {string} kind
 * @property {string} entry The last entry of the journal until then, `session.number`: this one, if it is of the journal.
 * @property {number} at_ms
 * @property {string} [at]
 * @property {Member} [member]
 * @property {string} [by]
 * @property {string} [id]
 * @property {string} [name]
 * @property {string} [payload]
 * @property {string} [from]
 * @property {string | null} [via]
 * @property {number} [hop]
 * @property {string} [state]
 * @property {string} [node]
 * @property {string} [key]
 * @property {Runs} [runs]
 * @property {number} [percent]
 * @property {Kept[]} [kept]
 * @property {Write | null} [write] This and the following fields are only in the items that the page adds to its own history.
 * @property {Story | null} [story]
 * @property {Partition} [partition]
 */

/** @typedef {{at_ms: number, dir: "in" | "out", peer: string, bytes: number, sealed: boolean, messages: string[]}} Decoded */
/**
 * `GET /v1/nodes/{name}`.
 * @typedef {object} Inside
 * @property {string} name
 * @property {unknown} health
 * @property {Member[]} view
 * @property {{name: string, in_ms: number}[]} timers
 * @property {Record<string, unknown>} queue
 * @property {Decoded[]} packets
 */

/** @typedef {{x: number, y: number, angle: number}} Spot Where a node stands; `angle` says which way its label goes. */

export {};
