// The recent changes of members and instances, which the agent remembers. The view's URL has the parameters `q` (filter),
// `service` and `page`.

import { byId, h } from "../dom.js";
import { href } from "../route.js";
import { age, counted, dateTime } from "./format.js";
import { patch } from "./patch.js";
import { Resource } from "./resource.js";
import { literal, loadState, matching, paginate, placeholder, SearchField, statusLabel, tableArea } from "./widgets.js";

/** @import {Change, Changes, Context} from "./types.js" */

/** The event stream triggers a refresh after most changes. */
const POLL_MS = 5_000;
/** A short list reads this many changes, and shows a few of each member or instance, so that one that flaps does not fill it. */
const LATEST = { read: 100, shown: 20, perSubject: 3 };
const COLUMNS = [["time", "Time"], ["name", "Member or instance"], ["change", "Status"], ["reason", "Reason"]];

/** @param {Change} change */
function subject({ node, service, id }) {
  if (service === undefined) return [h("a", { href: href("members", { member: node }) }, literal(node))];
  const instance = id && id !== service ? [" (", literal(id), ")"] : [];
  const place = h("span", { class: "soft" }, ...instance, " on ", literal(node));
  return [h("a", { href: href("services", { service }) }, literal(service)), place];
}

/** @param {Change} change */
function transition({ service, previous, status }) {
  const before = previous === undefined ? "new" : previous === status ? "new reason" : `was ${previous}`;
  return [statusLabel(status), service === undefined ? null : h("span", { class: "soft small" }, ` ${before}`)];
}

/** @param {Change} change */
function explanation({ reason, dropped_before }) {
  const dropped = h("div", { class: "soft small" }, `${counted(dropped_before, "earlier change")} not kept`);
  return [reason ? literal(reason) : null, dropped_before > 0 ? dropped : null];
}

/** @param {Change} change */
function searchText({ node, service, id, status, reason }) {
  return [service === undefined ? "member" : "instance", node, service, id, status, reason].join(" ");
}

/** @param {Change[]} changes */
function shortList(changes) {
  const subjects = Map.groupBy(changes, ({ node, service, id }) => JSON.stringify([node, service, id]));
  const newest = new Set([...subjects.values()].flatMap((own) => own.slice(0, LATEST.perSubject)));
  return changes.filter((change) => newest.has(change)).slice(0, LATEST.shown);
}

/** A short list of the latest changes. */
export class LatestChanges {
  /** @type {Resource<Changes>} */
  #changes;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#changes = new Resource(POLL_MS, onChange);
  }

  invalidate() {
    this.#changes.invalidate();
  }

  /** @param {Context} context @param {{node?: string} | null} selection Null if the list is not shown. */
  poll({ online, partial }, selection) {
    const query = new URLSearchParams({ ...selection, limit: String(LATEST.read) });
    this.#changes.poll(selection && !partial ? `/v1/changes?${query}` : null, online);
  }

  /** @param {Context} context */
  content(context) {
    const { data } = this.#changes;
    const items = shortList(data?.changes ?? []).map((change) => {
      const ago = `${age(context.agentNow - change.at_ms)} ago`;
      const time = h("span", { class: "soft small", title: dateTime(change.at_ms) }, ago);
      const reason = h("div", { class: "small" }, ...explanation(change));
      return h("li", {}, h("div", {}, ...subject(change), " ", statusLabel(change.status)), time, reason);
    });
    const list = data && items.length === 0 ? h("p", { class: "soft" }, "None.") : h("ol", { class: "changes" }, ...items);
    return [loadState(this.#changes, context), list];
  }
}

export class ChangesView {
  /** @type {Resource<Changes>} */
  #changes;
  #params = new URLSearchParams();
  #title = h("h2");
  #search = new SearchField("Name, status or reason", (q) => href("changes", { q, page: null }, this.#params));
  #summary = h("span", { class: "soft" });
  #pager = h("div", { class: "pager" });
  #table = tableArea();

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#changes = new Resource(POLL_MS, onChange);
    const toolbar = h("div", { class: "toolbar" }, this.#title, this.#search.element, this.#summary, this.#pager);
    byId("view-changes").append(h("div", { class: "card listing" }, toolbar, this.#table));
  }

  /** @param {URLSearchParams} params */
  show(params) {
    this.#params = params;
    this.#table.scrollTop = 0;
    this.#search.show(params.get("q") ?? "");
  }

  invalidate() {
    this.#changes.invalidate();
  }

  /** @param {Context} context @param {boolean} visible */
  poll({ online }, visible) {
    const service = this.#params.get("service");
    const query = service ? `?service=${encodeURIComponent(service)}` : "";
    this.#changes.poll(visible ? `/v1/changes${query}` : null, online);
  }

  /** @param {Context} context */
  render(context) {
    const { data } = this.#changes;
    const service = this.#params.get("service");
    const matches = matching(data?.changes ?? [], this.#params.get("q") ?? "", searchText);
    const { rows, links } = paginate(matches, "changes", this.#params);
    const dropped = data?.dropped && !service ? `, ${counted(data.dropped, "older one")} not kept` : "";
    patch(this.#title, ...(service ? [h("a", { href: href("changes") }, "Changes"), " / ", literal(service)] : ["Changes"]));
    patch(this.#summary, data ? `${counted(data.changes.length, "change")} since this agent started${dropped}` : null);
    patch(this.#pager, ...links);
    patch(
      this.#table,
      loadState(this.#changes, context),
      data?.lagged ? h("p", { class: "problem" }, "This agent was overloaded, and may have missed changes of members.") : null,
      rows.length > 0 ? table(rows, context) : null,
      data && rows.length === 0 ? placeholder("Nothing matches", h("a", { href: href("changes") }, "Show all")) : null,
    );
  }
}

/** @param {Change[]} changes @param {Context} context */
function table(changes, { agentNow }) {
  const headers = COLUMNS.map(([id, heading]) => h("th", { scope: "col", class: `column-${id}` }, heading));
  const rows = changes.map((change) =>
    h(
      "tr",
      {},
      h("td", {}, dateTime(change.at_ms), h("span", { class: "soft small" }, ` ${age(agentNow - change.at_ms)} ago`)),
      h("th", { scope: "row" }, ...subject(change)),
      h("td", {}, ...transition(change)),
      h("td", {}, ...explanation(change)),
    ),
  );
  return h(
    "table",
    { "data-id": "table", class: "rows change-rows", "aria-label": "Changes" },
    h("thead", {}, h("tr", {}, ...headers)),
    h("tbody", {}, ...rows),
  );
}
