// The operator's part of an agent's page: health checks, members, services and the key-value store. The demo does not have it.

import { HealthChecks } from "./health.js";
import { MembersView } from "./members.js";
import { ServicesView } from "./services.js";
import { StoreView } from "./store.js";

/** @import {Feed} from "../feed.js" */
/** @import {Route} from "../route.js" */
/** @import {World} from "../world.js" */
/** @import {Context} from "./types.js" */

export const DASHBOARD_VIEWS = ["members", "services", "kv"];
/** Durations are redrawn this often. */
const TICK_MS = 1_000;

export class Dashboard {
  #world;
  #feed;
  #renderAt = 0;
  #onChange = () => void (this.#renderAt = 0);
  #health = new HealthChecks(this.#onChange);
  #members = new MembersView(this.#onChange);
  #services = new ServicesView(this.#onChange);
  #store = new StoreView(this.#onChange);
  #views = { members: this.#members, services: this.#services, kv: this.#store };
  /** @type {MembersView | ServicesView | StoreView | null} */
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
    this.#view?.show(params);
    this.#onChange();
    this.frame();
  }

  /** Called when changes may have been missed, such as after a restart of the agent. */
  invalidate() {
    this.#members.invalidate(null);
    this.#services.invalidate();
    this.#store.invalidate();
  }

  /** @param {string} name */
  onMemberChange(name) {
    this.#members.invalidate(name);
    this.#services.invalidate();
  }

  /** @param {string} key A key of endpoint state. Those of service instances start with `@`. */
  onStateChange(key) {
    if (key.startsWith("@")) this.#services.invalidate();
  }

  /** @param {KeyboardEvent} event A press of Escape. In a form or a field it must not discard what the user has typed. */
  closeDetails({ target }) {
    const isTyping = target instanceof Element && target.closest("form, input");
    if (!isTyping && this.#view && "pane" in this.#view) this.#view.pane.close();
  }

  /** Polls and renders. Browsers run no frames in a background tab, which therefore sends no requests. */
  frame() {
    const { known, demo, me, connection, latest } = this.#world;
    if (!known || demo) return;
    const online = connection !== "lost";
    const now = online ? Date.now() : this.#feed.lastContact;
    /** @type {Context} */
    const context = { params: this.#params, me: me ?? "", partial: latest.partial, online, now };
    this.#health.poll(context);
    for (const view of Object.values(this.#views)) view.poll(context, view === this.#view);
    if (online === this.#wasOnline && performance.now() < this.#renderAt) return;
    this.#wasOnline = online;
    this.#renderAt = performance.now() + TICK_MS;
    this.#health.render(context);
    this.#view?.render(context);
  }
}
