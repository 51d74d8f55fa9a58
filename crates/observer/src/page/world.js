// The page's state: the cluster, the displayed time and the selection. Views update when `revision` changes.

import { Clock } from "./clock.js";
import { inOrder, seen } from "./consensus.js";
import { History } from "./history.js";
import { Moment } from "./moment.js";

/** @import {Seen} from "./consensus.js" */
/** @import {Connection} from "./feed.js" */
/** @import {Caption, Exchange, Item, Packet, Picture, Rumor, Scene, Traffic} from "./types.js" */

/** @typedef {"status" | "event" | "average"} Layer What the demo's cluster view shows. Each includes the status of the nodes. */

export class World {
  clock = new Clock();
  history = new History();
  /** @type {Connection} */
  connection = "connecting";
  /** Whether a snapshot has been received. */
  known = false;
  demo = false;
  /** Whether the watched nodes are ring members. */
  ring = false;
  /** @type {string | null} The name of the agent's local node. */
  me = null;
  roundMs = 200;
  /** Incremented whenever the views need to update. */
  revision = 0;
  /** @type {string | null} */
  node = null;
  /** The id of the selected event, or null for the newest. @type {string | null} */
  #event = null;
  /** The nodes that are selected for a partition. @type {Set<string>} */
  picked = new Set();
  /** @type {Exchange | null} The latest exchange on the stream. */
  exchange = null;
  /** @type {Caption | null} The demo's current scene, or null once the scenes have ended. */
  caption = null;
  /** @type {Map<string, Scene>} The results of the demo's scenes, by name. */
  scenes = new Map();
  /** The scene that the user selected, or null to follow the demo. @type {string | null} */
  #scene = null;
  /** The layer that replaces the scene's own until another scene is shown. @type {Layer | null} */
  #layer = null;
  #live = new Moment();
  /** The id of the last journal entry that the latest snapshot is known to include. */
  #snapshotEntry = "";
  #past = { at: NaN, moment: new Moment() };
  /** @type {string[]} */
  #names = [];
  /** @type {Map<string, Seen>} */
  #seen = new Map();

  /** The state of the cluster at the displayed time. */
  get moment() {
    if (this.clock.live) return this.#live;
    const at = this.clock.shown;
    if (this.#past.at !== at) this.#past = { at, moment: this.history.moment(at) };
    return this.#past.moment;
  }

  /** The current state of the cluster, regardless of the displayed time. */
  get latest() {
    return this.#live;
  }

  /** The node names, in natural order. */
  get names() {
    const { nodes } = this.moment;
    if (this.#names.length !== nodes.size || this.#names.some((name) => !nodes.has(name)))
      this.#names = [...nodes.keys()].sort(inOrder);
    return this.#names;
  }

  /** @param {string} name */
  seen(name) {
    if (!this.clock.live) return seen(this.moment, name);
    const cached = this.#seen.get(name) ?? seen(this.#live, name);
    this.#seen.set(name, cached);
    return cached;
  }

  /** The event whose dissemination is shown. @returns {Rumor | undefined} */
  get rumor() {
    const { events } = this.moment;
    return (this.#event && events.get(this.#event)) || [...events.values()].at(-1);
  }

  /** The event that the cluster view draws. */
  get drawnRumor() {
    return this.shows("event") ? this.rumor : undefined;
  }

  /** The name of the scene that is shown, or null if the demo is interactive. */
  get scene() {
    return this.#scene ?? this.caption?.step ?? null;
  }

  /**
   * Returns whether the cluster view draws a layer. The demo draws one at a time. An agent, which watches one node, draws all.
   * @param {Layer} layer
   */
  shows(layer) {
    const ofScene = this.scene === "event" || this.scene === "average" ? this.scene : "status";
    return !this.demo || layer === (this.#layer ?? ofScene);
  }

  /** @param {Layer} layer */
  chooseLayer(layer) {
    this.#layer = layer;
    this.revision += 1;
  }

  /** @param {string | null} step The name of a scene, or null to follow the demo. */
  chooseScene(step) {
    this.#scene = step;
    this.#layer = null;
    // The scene sent the demo's first event.
    this.#event = step === "event" ? ([...this.#live.events.keys()][0] ?? null) : null;
    this.revision += 1;
  }

  /** Shows the present, without an earlier scene or event, so that the effect of the user's next action is visible. */
  showPresent() {
    const keepsAverage = this.shows("average");
    this.clock.goLive();
    this.chooseScene(null);
    if (keepsAverage) this.chooseLayer("average");
  }

  /** @param {string | null} id */
  chooseEvent(id) {
    this.#event = id;
    this.chooseLayer("event");
  }

  /** @param {string | null} name */
  chooseNode(name) {
    this.node = name;
    this.revision += 1;
  }

  /** @param {string} name */
  pick(name) {
    if (!this.picked.delete(name)) this.picked.add(name);
    this.revision += 1;
  }

  /** @param {Picture} picture */
  onPicture(picture) {
    Object.assign(this, { known: true, demo: picture.demo, ring: picture.ring, me: picture.me, roundMs: picture.round_ms });
    this.clock.set(picture.now_ms);
    this.#setCaption(picture.caption ?? null);
    this.scenes = new Map(picture.scenes?.map((scene) => [scene.step, scene]));
    const { kept } = this.#live;
    this.#live = Moment.of(picture);
    // Snapshots do not include standing queries, so keep them until the stream sends new results.
    this.#live.kept = kept;
    this.#snapshotEntry = picture.entry;
    this.history.restart(this.#live);
    this.#seen.clear();
    this.revision += 1;
  }

  /** @param {Connection} connection */
  onConnection(connection) {
    if (this.connection === connection) return;
    this.connection = connection;
    this.revision += 1;
  }

  /** @param {Item} item */
  onItem(item) {
    const untyped = /** @type {unknown} */ (item);
    if (item.kind === "packet") return this.history.packet(/** @type {Packet} */ (untyped));
    if (item.kind === "traffic") this.history.addTraffic(/** @type {Traffic} */ (untyped));
    else if (item.kind === "exchange") this.exchange = /** @type {Exchange} */ (untyped);
    else if (item.kind === "kept") {
      if (JSON.stringify(item.kept) === JSON.stringify(this.#live.kept)) return;
      this.#live.apply(item);
      this.history.add(this.#live, item);
    } else if (!isAfter(item.entry, this.#snapshotEntry)) return;
    else if (item.kind === "caption") this.#setCaption("step" in item ? /** @type {Caption} */ (untyped) : null);
    else if (item.kind === "scene") this.onScene(/** @type {Scene} */ (untyped));
    else {
      // An event that is sent from the terminal or through the API appears too.
      const isNewEvent = item.kind === "event" && !this.#live.events.has(item.id ?? "");
      if (isNewEvent && this.scene === null) this.#layer ??= "event";
      this.#live.apply(item);
      this.history.add(this.#live, item);
      if (item.member) this.#seen.delete(item.member.name);
      else if (item.kind === "runs") this.#seen.clear();
    }
    this.revision += 1;
  }

  /** @param {Caption | null} caption */
  #setCaption(caption) {
    const previous = this.scene;
    this.caption = caption;
    if (this.scene !== previous) this.#layer = null;
  }

  /** @param {Scene} scene */
  onScene(scene) {
    this.scenes.set(scene.step, scene);
    this.revision += 1;
  }

  /** Called once a second, so that the history gets keyframes even while the stream is idle. */
  keep() {
    if (!this.known) return;
    this.#live.at = Math.max(this.#live.at, this.connection === "live" ? this.clock.now : 0);
    this.history.keep(this.#live);
  }
}

/**
 * Returns whether an entry is newer than the snapshot. A resumed stream or a restarted server also sends older entries.
 * @param {string} entry `session.number`
 * @param {string} snapshotEntry The snapshot's entry, in the same form.
 */
function isAfter(entry, snapshotEntry) {
  const [[session, number], [snapshotSession, snapshotNumber]] = [entry.split("."), snapshotEntry.split(".")];
  return session === snapshotSession && Number(number) > Number(snapshotNumber);
}
