// The details of one member: its record, why it has its status, its services and its endpoint state.

import { h } from "../dom.js";
import { href } from "../route.js";
import { duration } from "../words.js";
import { age, counted, dateTime, printable } from "./format.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { facts, literal, loadState, statusLabel } from "./widgets.js";

/** @import {Member} from "../types.js" */
/** @import {Context, Endpoint, Explanation, StateValue, Suspicion} from "./types.js" */

const POLL_MS = 3_000;
/** The number of endpoint state values that are shown. A member may have written thousands of shared keys. */
const MAX_VALUES = 100;

/** The values with which protocols announce themselves, by key. With any other value, the key is the user's own. */
const ANNOUNCEMENTS = new Map([
  ["kv", /^1$/],
  ["aggregate", /^1$/],
  ["bruit.wire", /^\d+$/],
  ["bruit.keys", /^keys=/],
  ["ring", /^(joining|ready|leaving|left)( |$)/],
]);

const PROBE_STEPS = new Map([
  ["ping", "Direct ping"],
  ["ask-helper", "Indirect ping via"],
  ["stream", "TCP ping"],
  ["stream-failed", "TCP ping failed"],
  ["nack", "Nack from"],
  ["silence", "No ack: the probe failed"],
]);
/** The description of each outcome, if another member reported it and if this agent decided it. */
const OUTCOMES = new Map([
  ["refuted", ["Refuted", "Refuted by this agent, which was the suspect"]],
  ["dead", ["Declared dead", "Declared dead: the suspicion timed out on this agent"]],
  ["left", ["Left", "Left, as requested on this agent"]],
]);

export class MemberDetails {
  element = h("div");
  /** @type {Resource<Explanation>} */
  #why;
  /** @type {Resource<Endpoint[]>} */
  #state;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#why = new Resource(POLL_MS, onChange);
    this.#state = new Resource(POLL_MS, onChange);
  }

  invalidate() {
    this.#why.invalidate();
  }

  /** @param {Context} context @param {Member | undefined} member */
  poll({ online, partial }, member) {
    const name = member && encodeURIComponent(member.name);
    this.#why.poll(name && !isDotSegment(name) ? `/v1/members/${name}/why` : null, online);
    this.#state.poll(name && !partial ? `/v1/state?node=${name}` : null, online);
  }

  /** @param {Context} context @param {Resource<Member[]>} members @param {Member | undefined} member */
  render(context, members, member) {
    if (!member) return patch(this.element, loadState(members, context) ?? soft("This agent knows no member with this name."));
    const { name, status, since_ms, addresses, incarnation, tags } = member;
    const phi = this.#why.data?.phi ?? null;
    const services = this.#state.data?.[0]?.values.filter(isService) ?? [];
    patch(
      this.element,
      facts(
        ["Status", h("span", {}, statusLabel(status), ` for ${age(since_ms + members.age(context.now))}`)],
        ["Address", h("span", { class: "mono" }, addresses.join(" "))],
        ["Incarnation", String(incarnation)],
        phi === null ? null : ["Phi", phi.toFixed(2)],
      ),
      section("why", `Why it is ${status === "left" ? "marked as left" : status}`, ...this.#explanation(context, name)),
      section("tags", "Tags", Object.keys(tags).length > 0 ? tagList(tags, Infinity) : soft("No tags.")),
      services.length > 0 ? section("services", "Services", serviceList(services)) : null,
      section("state", "Endpoint state", ...this.#endpointState(context)),
    );
  }

  /** @param {Context} context @param {string} name */
  #explanation(context, name) {
    if (isDotSegment(name)) return [soft(`A browser cannot request this name. Run: bruit why ${name}`)];
    const why = this.#why.data;
    if (why && !why.case) return [soft("This agent has no record of a suspicion.")];
    return [loadState(this.#why, context), ...(why?.case ? suspicionReport(why.case, context.me) : [])];
  }

  /** @param {Context} context */
  #endpointState(context) {
    if (context.partial) return [soft("Not available with partial membership.")];
    if (this.#state.problem?.code === "unknown-member") return [soft("This agent has no endpoint state of the member.")];
    const endpoint = this.#state.data?.[0];
    return [loadState(this.#state, context), ...(endpoint ? stateReport(endpoint) : [])];
  }
}

/**
 * Browsers remove these segments from a path, even if they are percent-encoded.
 * @param {string} name
 */
function isDotSegment(name) {
  return name === "." || name === "..";
}

/** @param {string} text */
function soft(text) {
  return h("p", { class: "soft" }, text);
}

/** @param {string} id @param {string} title @param {...(Node | null)} content */
function section(id, title, ...content) {
  return h("section", { "data-id": id }, h("h3", {}, title), ...content);
}

/** @param {Record<string, string>} tags @param {number} limit */
export function tagList(tags, limit) {
  const all = Object.entries(tags);
  const items = all.slice(0, limit).map(([key, value]) => {
    return value === "" ? h("li", {}, literal(key)) : h("li", {}, h("span", { class: "soft" }, literal(key), "="), literal(value));
  });
  return h("ul", { class: "tags" }, ...items, all.length > limit ? h("li", {}, `+${all.length - limit} more`) : null);
}

/**
 * Describes the last suspicion as `bruit why` does, with times relative to its start.
 * @param {Suspicion} suspicion
 * @param {string} me The name of this agent.
 */
function suspicionReport(suspicion, me) {
  const { at_ms: start, incarnation, heard_from, accusers, own_health, own_probe, phi, end } = suspicion;
  if (accusers.length === 0) return [h("p", {}, end ? `${outcome(end)}, at ${dateTime(end.at_ms)}.` : "Still suspected.")];
  const source = heard_from === null ? "detected by this agent" : `reported by ${printable(heard_from)}`;
  const steps = stepsOf(suspicion, me).map(({ at, text }) => {
    const offset = `${at < start ? "−" : "+"}${duration(Math.abs(at - start))}`;
    return h("li", {}, h("span", { class: "number" }, offset), h("span", {}, text));
  });
  // `own_probe` has only the steps before the suspicion. A later probe that failed makes this agent an accuser.
  const hasProbed = own_probe.length > 0 || accusers.some(({ node }) => node === me);
  const notes = [
    end ? "" : "The member can still refute the suspicion.",
    hasProbed ? "" : "This agent had not probed the member.",
    `Local health score: ${own_health} (0 is the best, 7 the worst)${phi === null ? "" : `. Phi: ${phi.toFixed(2)}`}.`,
  ];
  return [
    h("p", {}, `Last suspected at ${dateTime(start)} in incarnation ${incarnation}, ${source}.`),
    h("ol", { class: "steps" }, ...steps),
    soft(notes.join(" ").trim()),
  ];
}

/**
 * Returns the steps of the local probe, the accusations and the outcome, in order of time.
 * @param {Suspicion} suspicion
 * @param {string} me
 */
function stepsOf({ own_probe, accusers, end }, me) {
  const probe = [...Map.groupBy(own_probe, ({ at_ms, what }) => `${at_ms} ${what}`).values()].map((alike) => {
    const [{ at_ms, what }] = alike;
    const helpers = alike.flatMap(({ helper }) => (helper === null ? [] : printable(helper)));
    return { at: at_ms, text: `${PROBE_STEPS.get(what) ?? what} ${helpers.join(", ")}`.trim() };
  });
  const accusations = accusers.map(({ node, at_ms }, i) => {
    const accuser = node === me ? "This agent" : printable(node);
    return { at: at_ms, text: `${accuser} ${i === 0 ? "raised" : "confirmed"} the suspicion` };
  });
  return [...probe, ...accusations, ...(end ? [{ at: end.at_ms, text: outcome(end) }] : [])].sort((a, b) => a.at - b.at);
}

/** @param {NonNullable<Suspicion["end"]>} end */
function outcome({ how, heard_from }) {
  const [reported, local] = OUTCOMES.get(how) ?? [how, how];
  return heard_from === null ? local : `${reported}, reported by ${printable(heard_from)}`;
}

/** @param {StateValue} value */
function isService({ namespace, key, value }) {
  if (namespace !== undefined) return false;
  return key.startsWith("@:") ? /^service\/[23] /.test(value) : /^@[a-z0-9-]+$/.test(key) && value.startsWith("service/1 ");
}

/**
 * Returns whether bruit itself wrote a value. The rules are those of `internal_keys.rs` in the crate `stacks`.
 * @param {StateValue} entry
 */
function isInternal(entry) {
  const { namespace, key, value } = entry;
  if (namespace !== undefined) return namespace === "ring-owners" && /^[0-9a-f]{16}$/.test(key);
  return isService(entry) || (ANNOUNCEMENTS.get(key)?.test(value) ?? false);
}

/** @param {StateValue[]} services */
function serviceList(services) {
  const named = services.map(({ key, value }) => (key.startsWith("@:") ? (value.split("\t")[1] ?? "") : key.slice(1)));
  const names = [...new Set(named)].sort();
  const items = names.map((service) => h("li", {}, h("a", { href: href("services", { service }) }, literal(service))));
  return h("ul", { class: "tags" }, ...items);
}

/** @param {Endpoint} endpoint */
function stateReport({ generation, version, values: all }) {
  const values = all.filter((value) => !isInternal(value));
  const count = values.length > 0 ? counted(values.length, "value") : "No values";
  const summary = soft(`${count}. Generation ${generation}, version ${version}.`);
  if (values.length === 0) return [summary];
  const rows = values.slice(0, MAX_VALUES).map(({ namespace, key, value, version }) => {
    const name = h("th", { scope: "row" }, literal(namespace === undefined ? key : `${namespace}/${key}`));
    return h("tr", {}, name, h("td", {}, literal(value)), h("td", { class: "number" }, String(version)));
  });
  const header = h("tr", {}, ...["Key", "Value", "Version"].map((label) => h("th", { scope: "col" }, label)));
  return [
    summary,
    h("table", { class: "state-values" }, h("thead", {}, header), h("tbody", {}, ...rows)),
    values.length > MAX_VALUES ? soft(`The first ${MAX_VALUES} are shown. To list all, run: bruit state ls`) : null,
  ];
}
