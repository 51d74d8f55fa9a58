// The details of one member: its record, why it has its status, its services, its changes and its endpoint state.

import { h } from "../dom.js";
import { href } from "../route.js";
import { duration } from "../words.js";
import { LatestChanges } from "./changes.js";
import { counted, printable } from "./format.js";
import { checkList, CHECKS_POLL_MS, checksElsewhere, hasFailedCheck, rank, reasonOf } from "./instances.js";
import { patch } from "./patch.js";
import { isDotSegment, Resource } from "./resource.js";
import { facts, literal, loadState, statusLabel, tagList, tagWords } from "./widgets.js";

/** @import {Member} from "../types.js" */
/** @import {Check, Context, Endpoint, Explanation, Instance, Report, StateValue} from "./types.js" */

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

export class MemberDetails {
  element = h("div");
  /** @type {Resource<Explanation>} */
  #why;
  /** @type {Resource<Endpoint[]>} */
  #state;
  /** @type {Resource<{instances: Instance[]}>} */
  #instances;
  /** @type {Resource<{checks: Check[]}>} */
  #checks;
  #changes;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#why = new Resource(POLL_MS, onChange);
    this.#state = new Resource(POLL_MS, onChange);
    this.#instances = new Resource(POLL_MS, onChange);
    this.#checks = new Resource(CHECKS_POLL_MS, onChange);
    this.#changes = new LatestChanges(onChange);
  }

  invalidate() {
    this.#why.invalidate();
  }

  invalidateCatalog() {
    this.#instances.invalidate();
    this.#checks.invalidate();
    this.#changes.invalidate();
  }

  /** @param {Context} context @param {Member | undefined} member */
  poll(context, member) {
    const { online, partial, me } = context;
    const name = member && encodeURIComponent(member.name);
    this.#why.poll(name && !isDotSegment(name) ? `/v1/members/${name}/why` : null, online);
    this.#state.poll(name && !partial ? `/v1/state?node=${name}` : null, online);
    this.#instances.poll(name && !partial ? `/v1/instances?node=${name}` : null, online);
    this.#checks.poll(member?.name === me && !partial ? "/v1/checks" : null, online);
    this.#changes.poll(context, member ? { node: member.name } : null);
  }

  /** @param {Context} context @param {Resource<Member[]>} members @param {Member | undefined} member */
  render(context, members, member) {
    if (!member) return patch(this.element, loadState(members, context) ?? soft("This agent knows no member with this name."));
    const { name, status, addresses, incarnation, tags } = member;
    const phi = this.#why.data?.phi ?? null;
    patch(
      this.element,
      facts(
        ["Status", statusLabel(status)],
        ["Address", h("span", { class: "mono" }, addresses.join(" "))],
        ["Incarnation", String(incarnation)],
        phi === null ? null : ["Phi", phi.toFixed(2)],
      ),
      section("why", `Why it is ${status === "left" ? "marked as left" : status}`, ...this.#explanation(context, name)),
      context.partial ? null : section("services", "Services", ...this.#services(context, member)),
      context.partial ? null : section("changes", "Recent changes", ...this.#changes.content(context)),
      section("tags", "Tags", Object.keys(tags).length > 0 ? tagList(tagWords(tags), Infinity) : soft("No tags.")),
      section("state", "Endpoint state", ...this.#endpointState(context)),
    );
  }

  /** @param {Context} context @param {string} name */
  #explanation(context, name) {
    if (isDotSegment(name)) return [soft(`A browser cannot request this name. Run: bruit why ${name}`)];
    const why = this.#why.data;
    return [loadState(this.#why, context), ...(why ? report(why.report) : [])];
  }

  /** @param {Context} context @param {Member} member */
  #services(context, { name, status }) {
    const instances = this.#instances.data?.instances;
    const checks = this.#checks.data?.checks ?? [];
    // Without a catalog, the checks of this agent are still known.
    if (!instances) return [loadState(this.#instances, context), checkList(checks, context.agentNow)];
    const byInstance = Map.groupBy(checks, ({ instance }) => instance);
    const checksOf = (/** @type {string | undefined} */ id) => checkList(byInstance.get(id) ?? [], context.agentNow);
    const sorted = instances.toSorted((a, b) => rank(a.status) - rank(b.status));
    const items = sorted.map((instance) => instanceItem(instance, checksOf(instance.id)));
    if (byInstance.has(undefined)) items.unshift(h("li", {}, "Checks of the whole node", checksOf(undefined)));
    return [
      loadState(this.#checks.problem ? this.#checks : this.#instances, context),
      items.length > 0 ? h("ul", { class: "instances" }, ...items) : soft("No services."),
      name !== context.me && status !== "dead" && instances.some(hasFailedCheck) ? checksElsewhere(literal(name)) : null,
    ];
  }

  /** @param {Context} context */
  #endpointState(context) {
    if (context.partial) return [soft("Not available with partial membership.")];
    if (this.#state.problem?.code === "unknown-member") return [soft("This agent has no endpoint state of the member.")];
    const endpoint = this.#state.data?.[0];
    return [loadState(this.#state, context), ...(endpoint ? stateReport(endpoint) : [])];
  }
}

/** @param {string} text */
function soft(text) {
  return h("p", { class: "soft" }, text);
}

/** @param {string} id @param {string} title @param {...(Node | null)} content */
function section(id, title, ...content) {
  return h("section", { "data-id": id }, h("h3", {}, title), ...content);
}

/** Lays out the agent's explanation, which `bruit why` prints too. @param {Report} report */
function report({ summary, findings, heading, steps, notes }) {
  const items = steps.map(({ offset_ms, text }) => {
    const offset = `${offset_ms < 0 ? "−" : "+"}${duration(Math.abs(offset_ms))}`;
    return h("li", {}, h("span", { class: "number" }, offset), h("span", {}, printable(text)));
  });
  return [
    h("p", {}, printable(summary)),
    ...findings.map((finding) => h("p", { class: "finding" }, printable(finding))),
    soft(printable(heading)),
    items.length > 0 ? h("ol", { class: "steps" }, ...items) : null,
    ...notes.map((note) => soft(printable(note))),
  ];
}

/** @param {StateValue} value */
function isService({ namespace, key, value }) {
  if (namespace !== undefined) return false;
  return key.startsWith("@:") && /^service\/[23] /.test(value);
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

/** @param {Instance} instance @param {Node | null} checks */
function instanceItem(instance, checks) {
  const { service, id } = instance;
  const link = h("a", { href: href("services", { service }) }, literal(service));
  const name = h("span", {}, link, id === service ? null : h("span", { class: "soft" }, " (", literal(id), ")"));
  const heading = h("div", { class: "instance" }, name, statusLabel(instance.status));
  return h("li", { "data-id": id }, heading, literal(reasonOf(instance)), checks);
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
