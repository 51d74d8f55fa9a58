// The failing members and services, below the header of every view. Each links to its reason.

import { inOrder } from "../consensus.js";
import { byId, h, set } from "../dom.js";
import { href } from "../route.js";
import { integer } from "./format.js";
import { healthyShare, rank, serviceStatus } from "./instances.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { literal, loadState, statusLabel } from "./widgets.js";

/** @import {Context, MemberOverview, Overview, ServiceOverview} from "./types.js" */
/** @typedef {{name: string, status: string, detail: string, url: string}} Failure */

/** The event stream triggers a refresh after each change. Polling detects the changes that have no event, such as staleness. */
const POLL_MS = 5_000;
/** The number of members, and of services, that are named. */
const MAX_NAMED = 4;

export class Failures {
  /** @type {Resource<Overview>} */
  overview;
  #element = byId("failures");

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.overview = new Resource(POLL_MS, onChange);
  }

  get isFailing() {
    return !this.#element.hidden;
  }

  /** @param {Context} context */
  poll({ online }) {
    this.overview.poll("/v1/overview", online);
  }

  /** @param {Context} context */
  render(context) {
    const { data, problem } = this.overview;
    const members = failingMembers(data?.members ?? []);
    const services = failingServices(data?.services ?? []);
    const notices = (data?.notices ?? []).map(({ subject, text }) => line(subject, h("span", {}, text)));
    const isUnknown = problem !== null && context.online;
    const isSevere = [...members, ...services].some(({ status }) => status === "dead" || status === "failing");
    set(this.#element, "hidden", members.length + services.length + notices.length === 0 && !isUnknown);
    set(this.#element, "class", `health failures ${isSevere ? "dead" : "suspect"}`);
    const unknown = isUnknown ? line("cluster", loadState(this.overview, context)) : null;
    const stale = data?.stale ? "as last known" : null;
    patch(this.#element, h("ul", {}, unknown, summary("members", members, null), summary("services", services, stale), ...notices));
  }
}

/** @param {MemberOverview[]} members @returns {Failure[]} */
function failingMembers(members) {
  return ["dead", "suspect"].flatMap((status) => {
    const names = members.filter((member) => member.status === status).map(({ name }) => name);
    return names.sort(inOrder).map((name) => ({ name, status, detail: "", url: href("members", { member: name }) }));
  });
}

/** @param {ServiceOverview[]} services @returns {Failure[]} */
function failingServices(services) {
  const failures = services.map(({ name, instances }) => {
    return { name, status: serviceStatus(instances), detail: healthyShare(instances), url: href("services", { service: name }) };
  });
  return failures.sort((a, b) => rank(a.status) - rank(b.status));
}

/** @param {string} subject @param {...(Node | null)} content */
function line(subject, ...content) {
  return h("li", { "data-id": subject }, h("code", { class: "check" }, subject), h("div", { class: "chips" }, ...content));
}

/** @param {string} view @param {Failure[]} failures Worst first. @param {string | null} note */
function summary(view, failures, note) {
  if (failures.length === 0) return null;
  const chips = failures.slice(0, MAX_NAMED).map(({ name, status, detail, url }) => {
    const share = detail ? h("span", { class: "soft" }, detail) : null;
    return h("a", { class: "chip", "data-id": name, href: url }, literal(name), statusLabel(status), share);
  });
  const rest = [...Map.groupBy(failures.slice(MAX_NAMED), ({ status }) => status)];
  const counts = rest.map(([status, { length }]) => `+${integer(length)} ${status}`).join(", ");
  const more = counts ? h("a", { href: href(view) }, counts) : null;
  return line(view, ...chips, more, note ? h("span", { class: "soft" }, note) : null);
}
