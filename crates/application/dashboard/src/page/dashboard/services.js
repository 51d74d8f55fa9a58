// The services of the cluster, or the instances of one. The URL has the parameters `service`, `q` (filter) and `page`.

import { inOrder } from "../consensus.js";
import { byId, h } from "../dom.js";
import { href } from "../route.js";
import { counted, integer } from "./format.js";
import {
  checkList, CHECKS_POLL_MS, checksElsewhere, hasFailedCheck, healthyShare, rank, reasonOf, serviceStatus, total,
} from "./instances.js";
import { patch } from "./patch.js";
import { isDotSegment, Resource } from "./resource.js";
import {
  literal, loadState, matching, paginate, placeholder, SearchField, statusLabel, tableArea, tagList, tagWords,
} from "./widgets.js";

/** @import {Child} from "./patch.js" */
/** @import {Check, Context, Instance, ServiceListing, ServiceOverview} from "./types.js" */

/** The event stream triggers a refresh after each change. Polling detects the changes that have no event, such as staleness. */
const POLL_MS = 5_000;
const MAX_ROW_TAGS = 16;

/**
 * How one kind of row is filtered, sorted and shown.
 * @template T
 * @typedef {object} Table
 * @property {string} label
 * @property {[string, string][]} columns The id and the heading of each column.
 * @property {(row: T) => string} name
 * @property {(row: T) => string} text What the filter searches.
 * @property {(row: T) => number} rank Rows with a lower rank come first.
 * @property {(row: T, context: Context, checks: Check[]) => HTMLElement[]} cells
 */

/** A second line in a cell. @param {string | HTMLElement} content */
const detail = (content) => h("div", { class: "soft small" }, content);

/** @type {Table<ServiceOverview>} */
const SERVICES = {
  label: "Services",
  columns: [["name", "Name"], ["status", "Status"], ["passing", "Passing instances"], ["service-tags", "Tags"]],
  name: ({ name }) => name,
  text: ({ name, instances, tags = [] }) => [name, serviceStatus(instances), ...tags].join(" "),
  rank: ({ instances }) => rank(serviceStatus(instances)),
  cells({ name, instances, tags = [] }) {
    const draining = instances.draining > 0 ? `, ${integer(instances.draining)} draining` : "";
    return [
      h("th", { scope: "row" }, h("a", { href: href("services", { service: name }) }, literal(name))),
      h("td", {}, statusLabel(serviceStatus(instances))),
      h("td", {}, healthyShare(instances) + draining),
      h("td", {}, tagList(tags, MAX_ROW_TAGS)),
    ];
  },
};

/** @param {Instance} instance */
function endpoint({ address, port }) {
  const host = /^[\da-f]*:[\da-f]*:[\da-f:.]*$/.test(address) ? `[${address}]` : address;
  return port === 0 ? host : `${host}:${port}`;
}

/** @param {Instance} instance */
const tagsOf = ({ tags, tag_list }) => tag_list ?? tagWords(tags);

/** @type {Table<Instance>} */
const INSTANCES = {
  label: "Instances",
  columns: [["node", "Node and id"], ["status", "Status"], ["address", "Address"], ["reason", "Reason"], ["tags", "Tags"]],
  name: ({ node, id, service }) => (id === service ? node : `${node}\t${id}`),
  text(instance) {
    const tags = [...tagsOf(instance), ...tagWords(instance.meta ?? {})];
    return [instance.node, instance.id, instance.status, endpoint(instance), reasonOf(instance), ...tags].join(" ");
  },
  rank: (instance) => rank(instance.status),
  cells(instance, { me, agentNow }, checks) {
    const own = instance.node === me ? checks.filter((check) => (check.instance ?? instance.id) === instance.id) : [];
    const reason = reasonOf(instance);
    const link = h("a", { href: href("members", { member: instance.node }) }, literal(instance.node));
    const local = instance.node === me ? h("span", { class: "soft small local" }, "this agent") : null;
    const id = instance.id === instance.service ? null : detail(literal(instance.id));
    return [
      h("th", { scope: "row" }, link, local, id),
      h("td", {}, statusLabel(instance.status)),
      h("td", { class: "mono" }, literal(endpoint(instance)), instance.weight === 1 ? null : detail(`weight ${instance.weight}`)),
      h("td", {}, reason ? literal(reason) : null, checkList(own, agentNow)),
      h("td", {}, tagList(tagsOf(instance), MAX_ROW_TAGS)),
    ];
  },
};

/** @param {string | null} service */
function listingPath(service) {
  if (!service) return "/v1/overview/services";
  return isDotSegment(service) ? "/v1/instances" : `/v1/services/${encodeURIComponent(service)}?verbatim=true`;
}

export class ServicesView {
  /** @type {Resource<ServiceListing>} */
  #listing;
  /** @type {Resource<{checks: Check[]}>} */
  #checks;
  #params = new URLSearchParams();
  #title = h("h2", { tabindex: -1 });
  #search = new SearchField("Name, status or tag", (q) => href("services", { q, page: null }, this.#params));
  #summary = h("span", { class: "soft" });
  #history = h("span");
  #pager = h("div", { class: "pager" });
  #table = tableArea();
  /** The rows that match the filter, in order, and the inputs from which they were computed. */
  #cache = { rows: /** @type {unknown[]} */ ([]), filter: "", matches: /** @type {any[]} */ ([]) };

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#listing = new Resource(POLL_MS, onChange);
    this.#checks = new Resource(CHECKS_POLL_MS, onChange);
    const toolbar = h("div", { class: "toolbar" }, this.#title, this.#search.element, this.#summary, this.#history, this.#pager);
    byId("view-services").append(h("div", { class: "card listing" }, toolbar, this.#table));
  }

  /** @param {URLSearchParams} params */
  show(params) {
    // The link that has the focus is about to be removed.
    if (params.get("service") !== this.#params.get("service")) this.#title.focus();
    this.#params = params;
    this.#table.scrollTop = 0;
    this.#search.show(params.get("q") ?? "");
  }

  invalidate() {
    this.#listing.invalidate();
    this.#checks.invalidate();
  }

  /** @param {Context} context @param {boolean} visible */
  poll({ online, me }, visible) {
    const service = this.#params.get("service");
    this.#listing.poll(visible ? listingPath(service) : null, online);
    this.#checks.poll(this.#listing.data?.instances?.some(({ node }) => node === me) ? "/v1/checks" : null, online);
  }

  /** @param {Context} context */
  render(context) {
    const [service, { services = [], instances: listed = [] }] = [this.#params.get("service"), this.#listing.data ?? {}];
    const instances = service && isDotSegment(service) ? listed.filter((instance) => instance.service === service) : listed;
    patch(this.#title, ...(service ? [h("a", { href: href("services") }, "Services"), " / ", literal(service)] : ["Services"]));
    patch(this.#history, service ? h("a", { href: href("changes", { service }) }, "Recent changes") : null);
    if (service) {
      const summary = `${integer(instances.filter(({ healthy }) => healthy).length)} of ${integer(instances.length)} passing`;
      this.#renderTable(context, INSTANCES, instances, summary, placeholder("No instances", "No member offers this service."));
    } else {
      const count = services.reduce((sum, { instances }) => sum + total(instances), 0);
      const hint = placeholder("No services", "Register one with ", h("code", {}, "bruit service add web --port 8080"), ".");
      const summary = `${counted(services.length, "service")}, ${counted(count, "instance")}`;
      this.#renderTable(context, SERVICES, services, summary, hint);
    }
  }

  /**
   * @template T
   * @param {Context} context
   * @param {Table<T>} table
   * @param {T[]} all
   * @param {string} summary
   * @param {Child} whenEmpty
   */
  #renderTable(context, table, all, summary, whenEmpty) {
    const { data } = this.#listing;
    const { rows, links } = paginate(this.#matches(table, all), "services", this.#params);
    const showAll = h("a", { href: href("services", { q: null, page: null }, this.#params) }, "Show all");
    const headers = table.columns.map(([id, heading]) => h("th", { scope: "col", class: `column-${id}` }, heading));
    const checks = this.#checks.data?.checks ?? [];
    const failsElsewhere = data?.instances?.some((one) => one.node !== context.me && hasFailedCheck(one));
    const element = h(
      "table",
      { "data-id": table.label, class: "rows service-rows", "aria-label": table.label },
      h("thead", {}, h("tr", {}, ...headers)),
      h("tbody", {}, ...rows.map((row) => h("tr", { "data-id": table.name(row) }, ...table.cells(row, context, checks)))),
    );
    patch(this.#summary, all.length > 0 ? summary : null);
    patch(this.#pager, ...links);
    patch(
      this.#table,
      loadState(this.#listing, context),
      data?.stale ? h("p", { class: "problem" }, "Stale: this agent has lost its peers, and shows its last list.") : null,
      this.#checks.problem ? loadState(this.#checks, context) : null,
      !data ? null : all.length === 0 ? whenEmpty : rows.length === 0 ? placeholder("Nothing matches", showAll) : element,
      failsElsewhere ? checksElsewhere("the instance's node") : null,
    );
  }

  /**
   * Returns the rows that contain every word of the filter, with failures first.
   * @template T
   * @param {Table<T>} table
   * @param {T[]} rows
   * @returns {T[]}
   */
  #matches(table, rows) {
    const filter = this.#params.get("q") ?? "";
    if (this.#cache.rows !== rows || this.#cache.filter !== filter) {
      const matches = matching(rows, filter, table.text);
      matches.sort((a, b) => table.rank(a) - table.rank(b) || inOrder(table.name(a), table.name(b)));
      this.#cache = { rows, filter, matches };
    }
    return this.#cache.matches;
  }
}
