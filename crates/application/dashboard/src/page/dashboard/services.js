// The services of the cluster, or the instances of one. The URL has the parameters `service`, `q` (filter) and `page`.

import { inOrder } from "../consensus.js";
import { byId, h } from "../dom.js";
import { href } from "../route.js";
import { counted, integer } from "./format.js";
import { tagList } from "./member.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { literal, loadState, paginate, placeholder, SearchField, tableArea } from "./widgets.js";

/** @import {Child} from "./patch.js" */
/** @import {Context, Instance, ServiceListing, ServiceSummary} from "./types.js" */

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
 * @property {(row: T, context: Context) => HTMLElement[]} cells
 */

/** @param {string} text @param {string} style The member status whose colour and symbol to use. */
const label = (text, style) => h("span", { class: `says ${style}` }, text);

/** A second line in a cell. @param {string | HTMLElement} content */
const detail = (content) => h("div", { class: "soft small" }, content);

/** The conditions of a service, worst first. */
const CONDITIONS = [
  { text: "failing", style: "dead" },
  { text: "degraded", style: "suspect" },
  { text: "passing", style: "alive" },
];

/** @param {ServiceSummary} service */
const rankOf = ({ healthy, instances }) => (healthy === 0 ? 0 : healthy < instances ? 1 : 2);

/** @type {Table<ServiceSummary>} */
const SERVICES = {
  label: "Services",
  columns: [["name", "Name"], ["status", "Status"], ["passing", "Passing instances"]],
  name: ({ name }) => name,
  text: (service) => `${service.name} ${CONDITIONS[rankOf(service)].text}`,
  rank: rankOf,
  cells(service) {
    const { text, style } = CONDITIONS[rankOf(service)];
    return [
      h("th", { scope: "row" }, h("a", { href: href("services", { service: service.name }) }, literal(service.name))),
      h("td", {}, label(text, style)),
      h("td", {}, `${integer(service.healthy)} of ${integer(service.instances)}`),
    ];
  },
};

/** @param {Instance} instance */
function endpoint({ address, port }) {
  const host = /^[\da-f]*:[\da-f]*:[\da-f:.]*$/.test(address) ? `[${address}]` : address;
  return port === 0 ? host : `${host}:${port}`;
}

/** The last status that a dead node published may be `passing`. @param {Instance} instance */
const statusOf = ({ status, healthy }) => (["passing", "warning"].includes(status) && !healthy ? "dead" : status);

/** @type {Table<Instance>} */
const INSTANCES = {
  label: "Instances",
  columns: [["node", "Node and id"], ["status", "Status"], ["address", "Address"], ["reason", "Reason"], ["tags", "Tags"]],
  name: ({ node, id, service }) => (id === service ? node : `${node}\t${id}`),
  text(instance) {
    const tags = Object.entries({ ...instance.meta, ...instance.tags }).map(([key, value]) => `${key}=${value}`);
    return [instance.node, instance.id, statusOf(instance), endpoint(instance), instance.reason ?? "", ...tags].join(" ");
  },
  rank: ({ healthy, status }) => (healthy ? (status === "warning" ? 2 : 3) : status === "draining" ? 1 : 0),
  cells(instance, { me }) {
    const link = h("a", { href: href("members", { member: instance.node }) }, literal(instance.node));
    const local = instance.node === me ? h("span", { class: "soft small local" }, "this agent") : null;
    const id = instance.id === instance.service ? null : detail(literal(instance.id));
    return [
      h("th", { scope: "row" }, link, local, id),
      h("td", {}, label(statusOf(instance), ["dead", "left", "suspect", "alive"][INSTANCES.rank(instance)])),
      h("td", { class: "mono" }, literal(endpoint(instance)), instance.weight === 1 ? null : detail(`weight ${instance.weight}`)),
      h("td", {}, instance.reason ? literal(instance.reason) : null),
      h("td", {}, tagList(instance.tags, MAX_ROW_TAGS)),
    ];
  },
};

export class ServicesView {
  /** @type {Resource<ServiceListing>} */
  #listing;
  #params = new URLSearchParams();
  #title = h("h2", { tabindex: -1 });
  #search = new SearchField("Filter", (q) => href("services", { q, page: null }, this.#params));
  #summary = h("span", { class: "soft" });
  #pager = h("div", { class: "pager" });
  #table = tableArea();
  /** The rows that match the filter, in order, and the inputs from which they were computed. */
  #cache = { rows: /** @type {unknown[]} */ ([]), filter: "", matches: /** @type {any[]} */ ([]) };

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#listing = new Resource(POLL_MS, onChange);
    const toolbar = h("div", { class: "toolbar" }, this.#title, this.#search.element, this.#summary, this.#pager);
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
  }

  /** @param {Context} context @param {boolean} visible */
  poll({ online }, visible) {
    const service = this.#params.get("service");
    this.#listing.poll(!visible ? null : service ? `/v1/services/${encodeURIComponent(service)}` : "/v1/services", online);
  }

  /** @param {Context} context */
  render(context) {
    const [service, { services = [], instances = [] }] = [this.#params.get("service"), this.#listing.data ?? {}];
    patch(this.#title, ...(service ? [h("a", { href: href("services") }, "Services"), " / ", literal(service)] : ["Services"]));
    if (service) {
      const summary = `${integer(instances.filter(({ healthy }) => healthy).length)} of ${integer(instances.length)} passing`;
      this.#renderTable(context, INSTANCES, instances, summary, placeholder("No instances", "No member offers this service."));
    } else {
      const total = services.reduce((sum, { instances }) => sum + instances, 0);
      const hint = placeholder("No services", "Register one with ", h("code", {}, "bruit service add web --port 8080"), ".");
      const summary = `${counted(services.length, "service")}, ${counted(total, "instance")}`;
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
    const element = h(
      "table",
      { "data-id": table.label, class: "rows service-rows", "aria-label": table.label },
      h("thead", {}, h("tr", {}, ...headers)),
      h("tbody", {}, ...rows.map((row) => h("tr", { "data-id": table.name(row) }, ...table.cells(row, context)))),
    );
    patch(this.#summary, all.length > 0 ? summary : null);
    patch(this.#pager, ...links);
    patch(
      this.#table,
      loadState(this.#listing, context),
      data?.stale ? h("p", { class: "problem" }, "Stale: this agent has lost its peers, and shows its last list.") : null,
      !data ? null : all.length === 0 ? whenEmpty : rows.length === 0 ? placeholder("Nothing matches", showAll) : element,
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
      const words = filter.toLowerCase().split(/\s+/);
      const matches = rows.filter((row) => {
        const text = table.text(row).toLowerCase();
        return words.every((word) => text.includes(word));
      });
      matches.sort((a, b) => table.rank(a) - table.rank(b) || inOrder(table.name(a), table.name(b)));
      this.#cache = { rows, filter, matches };
    }
    return this.#cache.matches;
  }
}
