// The agent's health: a summary in the header, and the cause and remedy of each failing check below it.

import { byId, h, set } from "../dom.js";
import { counted } from "./format.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { literal, message } from "./widgets.js";

/** @import {Context, Health} from "./types.js" */

const POLL_MS = 2_000;

/** Remedies for the checks whose message may have only a cause. */
const DEFAULT_REMEDIES = new Map([
  ["running", "start the agent again once it has left"],
  ["stored", "check the disk's free space and the directory's permissions"],
  ["upstream", "start it, or correct `upstream`"],
  ["kv_synced", "no action is needed unless this lasts; `bruit kv status` shows the progress"],
]);

export class HealthChecks {
  /** @type {Resource<Health>} */
  #health;
  #summary = byId("health-summary");
  #list = byId("health");

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#health = new Resource(POLL_MS, onChange);
  }

  get isFailing() {
    return this.#health.data?.ok === false;
  }

  get isCutOff() {
    return this.#health.data?.checks.connected === false;
  }

  /** @param {Context} context */
  poll({ online }) {
    this.#health.poll("/v1/health", online);
  }

  /** @param {Context} context */
  render({ me, online }) {
    const { data, problem } = this.#health;
    const failures = data ? failuresOf(data) : problem && online ? [["health", problem.detail]] : [];
    const [tone, text] = data && online && !problem ? summaryOf(data) : ["left", "health unknown"];
    this.#summary.hidden = false;
    patch(this.#summary, literal(me), h("span", { class: `says ${tone}` }, text));
    set(this.#list, "hidden", failures.length === 0);
    set(this.#list, "class", `health ${data?.ready ? "suspect" : "dead"}`);
    patch(this.#list, h("ul", {}, ...failures.map(([check, problem]) => failureItem(check, problem))));
  }
}

/**
 * Returns the name and message of each failing check, and any problem of the key-value store that fails none.
 * @param {Health} health
 */
function failuresOf({ problems, database }) {
  const failures = Object.entries(problems);
  const unreported = failures.reduce((rest, [, problem]) => rest.replace(problem, ""), database ?? "").replace(/^(\. )+/, "");
  return unreported ? [...failures, ["database", unreported]] : failures;
}

/** @param {Health} health @returns {[tone: string, text: string]} */
function summaryOf({ ok, ready, problems }) {
  if (ok) return ["alive", "agent healthy"];
  return ready ? ["suspect", counted(Object.keys(problems).length, "problem")] : ["dead", "not ready"];
}

/** @param {string} check @param {string} problem The cause and the remedy, separated by a semicolon. */
function failureItem(check, problem) {
  const [cause, ...rest] = problem.split("; ");
  const remedy = rest.join("; ") || DEFAULT_REMEDIES.get(check);
  return h(
    "li",
    { "data-id": check },
    h("code", { class: "check" }, check),
    h("p", { class: "cause" }, ...message(cause)),
    remedy ? h("p", { class: "remedy" }, ...message(remedy)) : null,
  );
}
