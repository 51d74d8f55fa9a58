// The member table. Its URL has the parameters `q` (filter), `status`, `sort`, `page` and `member` (selection).

import { inOrder } from "../consensus.js";
import { byId, h, set } from "../dom.js";
import { href } from "../route.js";
import { LatestChanges } from "./changes.js";
import { age, integer } from "./format.js";
import { MemberDetails } from "./member.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import {
  DetailsPane, literal, loadState, matching, paginate, placeholder, SearchField, statusLabel, tableArea, tagList, tagWords,
} from "./widgets.js";

/** @import {Member} from "../types.js" */
/** @import {Context, MemberOverview, Overview} from "./types.js" */
/** @typedef {Member & {services: MemberOverview | undefined}} Row */

/** The event stream triggers a refresh after each change. Polling only detects members that were removed from the list. */
const POLL_MS = 15_000;
/** The number of tags in a row. The details have all of them. */
const MAX_ROW_TAGS = 6;
/** The number of failing services that a row names. */
const MAX_ROW_SERVICES = 3;
/** In the default order of the table, which puts failures first. */
const STATUSES = ["dead", "suspect", "alive", "left"];

/** @param {Member} member */
const tagsText = ({ tags }) => tagWords(tags).join(" ");

/** @param {Row} row */
function searchText(row) {
  const failing = row.services?.failing_services.map((service) => `${service} failing`) ?? [];
  return [row.name, row.status, ...row.addresses, tagsText(row), ...failing].join(" ");
}

/** Puts the member with more failures, or else more warnings, first. @param {Row} a @param {Row} b */
function byFailures({ services: a }, { services: b }) {
  return (b?.instances.failing ?? 0) - (a?.instances.failing ?? 0) || (b?.instances.warning ?? 0) - (a?.instances.warning ?? 0);
}

/** @param {MemberOverview} overview */
function serviceSummary({ instances, failing_services }) {
  const statuses = /** @type {const} */ (["failing", "warning", "draining", "passing"]).filter((status) => instances[status] > 0);
  const counts = statuses.map((status) => statusLabel(status, `${instances[status]} ${status}`));
  const failing = failing_services.length > 0 ? tagList(failing_services, MAX_ROW_SERVICES) : null;
  return h("div", { class: "counts" }, ...counts.slice(0, 1), failing, ...counts.slice(1));
}

/** @type {{id: string, label: string, compare: (a: Row, b: Row) => number}[]} */
const COLUMNS = [
  { id: "name", label: "Name", compare: (a, b) => inOrder(a.name, b.name) },
  { id: "status", label: "Status", compare: (a, b) => STATUSES.indexOf(a.status) - STATUSES.indexOf(b.status) || byFailures(a, b) },
  { id: "since", label: "Time in status", compare: (a, b) => a.since_ms - b.since_ms },
  { id: "services", label: "Services", compare: byFailures },
  { id: "address", label: "Address", compare: (a, b) => inOrder(a.addresses[0], b.addresses[0]) },
  { id: "tags", label: "Tags", compare: (a, b) => inOrder(tagsText(a), tagsText(b)) },
];

export class MembersView {
  /** @type {Resource<Member[]>} */
  #members;
  #overview;
  #details;
  #changes;
  #changesCard = h("aside", { class: "card latest", "aria-label": "Recent changes" });
  pane;
  #params = new URLSearchParams();
  #search = new SearchField("Name, address or tag", (q) => this.#url({ q, page: null }));
  #statuses = h("div", { class: "segments", role: "group", "aria-label": "Filter by status" });
  #pager = h("div", { class: "pager" });
  #table = tableArea();
  /** The members that match the text filter, in order, and the inputs from which they were computed. */
  #cache = { inputs: /** @type {unknown[]} */ ([]), matches: /** @type {Row[]} */ ([]) };

  /** @param {Resource<Overview>} overview @param {() => void} onChange */
  constructor(overview, onChange) {
    this.#overview = overview;
    this.#changes = new LatestChanges(onChange);
    this.#members = new Resource(POLL_MS, onChange);
    this.#details = new MemberDetails(onChange);
    const toolbar = h("div", { class: "toolbar" }, h("h2", {}, "Members"), this.#search.element, this.#statuses, this.#pager);
    const list = h("div", { class: "card listing" }, toolbar, this.#table);
    this.pane = new DetailsPane("Member details", list, this.#details.element);
    byId("view-members").append(list, this.pane.element, this.#changesCard);
  }

  /** @param {URLSearchParams} params */
  show(params) {
    const listing = () => this.#url({ member: null });
    const previous = listing();
    this.#params = params;
    if (listing() !== previous) this.#table.scrollTop = 0;
    this.#search.show(params.get("q") ?? "");
    this.pane.show(params.get("member"), params.get("member") ?? "", listing());
  }

  /** @param {string | null} name The member that has changed, or null if any may have. */
  invalidate(name) {
    this.#members.invalidate();
    if (name === null || name === this.#params.get("member")) this.#details.invalidate();
  }

  invalidateCatalog() {
    this.#details.invalidateCatalog();
    this.#changes.invalidate();
  }

  /** @param {Context} context @param {boolean} visible */
  poll(context, visible) {
    this.#members.poll(visible ? "/v1/members" : null, context.online);
    this.#details.poll(context, visible ? this.#selected() : undefined);
    this.#changes.poll(context, visible && !this.#params.has("member") ? {} : null);
  }

  /** @param {Context} context */
  render(context) {
    const [members, status] = [this.#members.data, this.#params.get("status")];
    const matches = members ? this.#matches(members) : [];
    const selected = status ? matches.filter((member) => member.status === status) : matches;
    const { rows, links } = paginate(selected, "members", this.#params);
    patch(this.#statuses, ...(members ? ["", ...STATUSES].map((status) => this.#statusLink(status, matches)) : []));
    patch(this.#pager, ...links);
    patch(
      this.#table,
      loadState(this.#members, context),
      context.partial ? h("p", { class: "soft note" }, "With partial membership, an agent lists only its neighbours.") : null,
      rows.length > 0 ? this.#rows(rows, context) : null,
      members && rows.length === 0 ? placeholder("No member matches", h("a", { href: href("members") }, "Show all")) : null,
    );
    if (this.#params.has("member")) this.#details.render(context, this.#members, this.#selected());
    const heading = h("header", {}, h("h2", {}, "Recent changes"), h("a", { href: href("changes") }, "All changes"));
    set(this.#changesCard, "hidden", context.partial || this.#params.has("member"));
    patch(this.#changesCard, heading, ...this.#changes.content(context));
  }

  /** @param {import("../route.js").Changes} changes */
  #url(changes) {
    return href("members", changes, this.#params);
  }

  #selected() {
    const name = this.#params.get("member");
    return name === null ? undefined : this.#members.data?.find((member) => member.name === name);
  }

  /** Returns the sort column and direction. A leading minus in the parameter reverses the order. */
  #order() {
    const sort = this.#params.get("sort") ?? "";
    const column = COLUMNS.find(({ id }) => id === sort.replace(/^-/, "")) ?? COLUMNS[1];
    return { column, descending: sort.startsWith("-") };
  }

  /**
   * Returns the members that contain every word of the filter, in order.
   * @param {Member[]} members
   */
  #matches(members) {
    const [filter, { column, descending }] = [this.#params.get("q") ?? "", this.#order()];
    const inputs = [members, this.#overview.data, column, descending, filter];
    if (inputs.some((input, i) => input !== this.#cache.inputs[i])) {
      const byName = new Map(this.#overview.data?.members.map((member) => [member.name, member]));
      const matches = matching(members.map((member) => ({ ...member, services: byName.get(member.name) })), filter, searchText);
      matches.sort((a, b) => column.compare(a, b) * (descending ? -1 : 1) || inOrder(a.name, b.name));
      this.#cache = { inputs, matches };
    }
    return this.#cache.matches;
  }

  /** @param {string} status Empty for all members. @param {Member[]} matches */
  #statusLink(status, matches) {
    const count = status ? matches.filter((member) => member.status === status).length : matches.length;
    const isCurrent = status === (this.#params.get("status") ?? "");
    return h(
      "a",
      { href: this.#url({ status, page: null }), "aria-current": isCurrent ? "true" : null },
      `${status || "all"} `,
      h("b", { class: count > 0 && status ? status : null }, integer(count)),
    );
  }

  /** @param {Row[]} members @param {Context} context */
  #rows(members, context) {
    const { column, descending } = this.#order();
    const headers = COLUMNS.map(({ id, label }) => {
      const direction = id !== column.id ? null : descending ? "descending" : "ascending";
      const url = this.#url({ sort: direction === "ascending" ? `-${id}` : id, page: null });
      return h("th", { scope: "col", class: `column-${id}`, "aria-sort": direction }, h("a", { href: url }, label));
    });
    return h(
      "table",
      { "data-id": "table", class: "rows member-rows", "aria-label": "Members" },
      h("thead", {}, h("tr", {}, ...headers)),
      h("tbody", {}, ...members.map((member) => this.#row(member, context))),
    );
  }

  /** @param {Row} member @param {Context} context */
  #row({ name, status, since_ms, addresses, tags, services }, { me, now }) {
    const isSelected = name === this.#params.get("member");
    const link = h("a", { href: this.#url({ member: name }), "aria-current": isSelected ? "true" : null }, literal(name));
    return h(
      "tr",
      { "data-id": name },
      h("th", { scope: "row" }, link, name === me ? h("span", { class: "soft small local" }, "this agent") : null),
      h("td", {}, statusLabel(status)),
      h("td", { class: "soft" }, age(since_ms + this.#members.age(now))),
      h("td", {}, services ? serviceSummary(services) : null),
      h("td", { class: "mono" }, addresses.join(" ")),
      h("td", {}, tagList(tagWords(tags), MAX_ROW_TAGS)),
    );
  }
}
