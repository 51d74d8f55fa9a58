// The operator's part of an agent's page: failures, members, services, changes and keys. The demo does not have it.

import { ChangesView } from "./changes.js";
import { Drafts } from "./drafts.js";
import { Failures } from "./failures.js";
import { HealthChecks } from "./health.js";
import { MembersView } from "./members.js";
import { DraftList } from "./outcomes.js";
import { ServicesView } from "./services.js";
import { StoreView } from "./store.js";

/** @import {Feed} from "../feed.js" */
/** @import {Route} from "../route.js" */
/** @import {World} from "../world.js" */
/** @import {Context} from "./types.js" */

export const DASHBOARD_VIEWS = ["members", "services", "changes", "kv"];
/** Durations are redrawn this often. */
const TICK_MS = 1_000;

export class Dashboard {
  #world;
  #feed;
  #renderAt = 0;
  #onChange = () => void (this.#renderAt = 0);
  #health = new HealthChecks(this.#onChange);
  #failures = new Failures(this.#onChange);
  #members = new MembersView(this.#failures.overview, this.#onChange);
  #services = new ServicesView(this.#onChange);
  #changes = new ChangesView(this.#onChange);
  #drafts = new Drafts();
  #draftList = new DraftList();
  #store = new StoreView(this.#drafts, this.#onChange);
  #views = { members: this.#members, services: this.#services, changes: this.#changes, kv: this.#store };
  /** @type {MembersView | ServicesView | ChangesView | StoreView | null} */
  #view = null;
  #params = new URLSearchParams();
  #wasOnline = false;

  /** @param {World} world @param {Feed} feed */
  constructor(world, feed) {
    this.#world = world;
    this.#feed = feed;
  }

  /** @param {Route} route */
  show({ view, params }) {
    this.#params = params;
    this.#view = Object.entries(this.#views).find(([name]) => name === view)?.[1] ?? null;
    this.#drafts.select(this.#view === this.#store ? params : null);
    this.#view?.show(params);
    this.#onChange();
    this.frame();
  }

  /** Called when changes may have been missed, such as after a restart of the agent. */
  invalidate() {
    this.#members.invalidate(null);
    this.#invalidateCatalog();
    this.#store.invalidate();
  }

  /** @param {string} name */
  onMemberChange(name) {
    this.#members.invalidate(name);
    this.#invalidateCatalog();
  }

  /** @param {string} key A key of endpoint state. Those of service instances start with `@`. */
  onStateChange(key) {
    if (key.startsWith("@")) this.#invalidateCatalog();
  }

  #invalidateCatalog() {
    this.#failures.overview.invalidate();
    this.#members.invalidateCatalog();
    this.#services.invalidate();
    this.#changes.invalidate();
  }

  /** @param {KeyboardEvent} event A press of Escape. In a form or a field it must not discard what the user has typed. */
  closeDetails({ target }) {
    const isTyping = target instanceof Element && target.closest("form, input");
    if (!isTyping && this.#view && "pane" in this.#view) this.#view.pane.close();
  }

  /** Polls and renders. Browsers run no frames in a background tab, which therefore sends no requests. */
  frame() {
    const { known, demo, me, connection, latest, clock } = this.#world;
    if (!known || demo) return;
    const online = connection !== "lost";
    const now = online ? Date.now() : this.#feed.lastContact;
    const agentNow = clock.now - (Date.now() - now);
    const { isCutOff } = this.#health;
    /** @type {Context} */
    const context = { params: this.#params, me: me ?? "", partial: latest.partial, online, isCutOff, now, agentNow };
    this.#health.poll(context);
    this.#failures.poll(context);
    for (const view of Object.values(this.#views)) view.poll(context, view === this.#view);
    if (online === this.#wasOnline && performance.now() < this.#renderAt) return;
    this.#wasOnline = online;
    this.#renderAt = performance.now() + TICK_MS;
    this.#health.render(context);
    this.#failures.render(context);
    this.#draftList.render(this.#drafts.elsewhere);
    this.#view?.render(context);
    const title = `${online && (this.#health.isFailing || this.#failures.isFailing) ? "⚠ " : ""}${me} · bruit`;
    if (document.title !== title) document.title = title;
  }
}
