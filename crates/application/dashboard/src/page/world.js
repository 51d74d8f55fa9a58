// The page's state: the cluster, the displayed time and the selection. Views update when `revision` changes.
//
// A view draws only the displayed time. It reads `moment` for what the stream carries, and `sample` for what the page polls, which
// it says was not recorded if there is none. `latest` is for the code that polls the cluster or acts on it.

import { Clock } from "./clock.js";
import { inOrder, seen } from "./consensus.js";
import { History } from "./history.js";
import { Moment } from "./moment.js";

/** @import {Seen} from "./consensus.js" */
/** @import {Connection} from "./feed.js" */
/** @import {Item, Packet, Phi, Picture, Rumor, Story, Traffic, Write} from "./types.js" */

/**
 * What the demo's cluster view shows. Each layer includes the status of the nodes.
 * @typedef {"status" | "event" | "average" | "write"} Layer
 */

/** A scene that begins this soon after the user has chosen a layer leaves it in place, so that a result can be seen. */
const LAYER_HOLD_MS = 3_000;
/** The key in session storage of the last write, which the demo does not remember. */
const STORED_WRITE = "bruit-write";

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
  /** The id of an event that the user has sent, until the stream reports it. @type {string | null} */
  #sentEvent = null;
  /** The nodes that are selected for a partition. @type {Set<string>} */
  picked = new Set();
  /** @type {string[]} The names of all of the demo's scenes, in order. */
  steps = [];
  /** The layer that replaces the scene's own until another scene is shown. @type {Layer | null} */
  #layer = null;
  #layerHeldUntil = 0;
  /** Identifies the scene whose layer was last shown. */
  #followedScene = "";
  /** The story of the scene that sent each event, by the event's id. @type {Map<string, Story>} */
  #eventStories = new Map();
  /** When the page first received the demo's story. */
  #firstStoryAt = 0;
  /** Identifies the write of the current scene, which is shown only until the user makes another. */
  #sceneWrite = "";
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

  /** The earliest time of which the page has a record. */
  get recordedFrom() {
    return Math.max(this.history.start, this.#firstStoryAt);
  }

  /** Whether the page has a record of the displayed time. Only events are known from before that. */
  get isRecorded() {
    return this.clock.live || (this.clock.shown >= this.recordedFrom && !this.moment.isStale);
  }

  /** Records a value that the page has polled. @param {string} name @param {unknown} value @param {number} [at] */
  onSample(name, value, at = this.clock.now) {
    const before = this.history.sample(name, null);
    const isSame = isEqual(value, before);
    this.history.addSample(name, isSame ? before : value, at);
    if (!isSame) this.revision += 1;
  }

  /** Returns a polled value as of the displayed time, or undefined if it was not recorded. @param {string} name @returns {any} */
  sample(name) {
    return this.history.sample(name, this.clock.live ? null : this.clock.shown);
  }

  /** The story of the displayed time. A scene reports its event only afterwards, so the event's replay has that report. */
  get story() {
    const ofEvent = this.clock.isInExcerpt && this.#eventStories.get(this.rumor?.id ?? "");
    return ofEvent || (this.isRecorded ? this.moment.story : null);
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

  /**
   * Returns the status with which a node is drawn. In a partition, only the views on its side count, if there are any.
   * @param {string} name
   * @returns {Seen}
   */
  drawnAs(name) {
    const { moment } = this;
    if (this.demo && moment.partial) {
      if (moment.nodes.get(name)?.runs === "stopped") return { ...this.seen(name), shown: "dead" };
      // A former neighbour is never told of a restart, so only the current ones count.
      const neighbours = [...moment.views].filter(([, view]) => view.get(name)?.status === "alive").map(([peer]) => peer);
      if (neighbours.some((peer) => peer !== name)) return seen(moment, name, neighbours);
    }
    const side = moment.partition.sides.find((side) => side.includes(name));
    const onSide = side && seen(moment, name, side);
    return onSide?.of ? onSide : this.seen(name);
  }

  /** The story that the cluster view draws. It would obscure another layer than its own. */
  get drawnStory() {
    return this.shows(layerOf(this.moment.story)) ? this.moment.story : null;
  }

  /** The event whose dissemination is shown. @returns {Rumor | undefined} */
  get rumor() {
    // A replay begins shortly before its event.
    const { events } = this.clock.isInExcerpt ? this.#live : this.moment;
    return (this.#event && events.get(this.#event)) || [...events.values()].at(-1);
  }

  /** The event that the cluster view draws. */
  get drawnRumor() {
    return this.shows("event") ? this.rumor : undefined;
  }

  /** Whether a scene is being prepared or played. */
  get #isPlaying() {
    const { caption, scenes } = this.#live;
    return caption !== null && !scenes.has(caption.step);
  }

  /**
   * Returns whether the cluster view draws a layer. The demo draws one at a time. An agent, which watches one node, draws all.
   * @param {Layer} layer
   */
  shows(layer) {
    return !this.demo || layer === (this.#layer ?? layerOf(this.moment.story));
  }

  /** @param {Layer} layer */
  chooseLayer(layer) {
    this.#layer = layer;
    this.#layerHeldUntil = performance.now() + LAYER_HOLD_MS;
    this.revision += 1;
  }

  /** Shows the layer of the current scene, and the newest event. */
  followScene() {
    this.#layer = null;
    this.#layerHeldUntil = 0;
    this.#event = null;
    this.revision += 1;
  }

  /** Shows the layer of a scene when the displayed time reaches it. The replay of an event does not count as a change of scene. */
  #followNewScene() {
    const { caption } = this.clock.isInExcerpt ? this.#live : this.moment;
    const scene = caption ? `${caption.step} ${caption.preparation ?? ""}` : "";
    const isNew = scene !== "" && scene !== this.#followedScene;
    this.#followedScene = scene;
    if (isNew && performance.now() >= this.#layerHeldUntil) this.followScene();
  }

  /** Advances the displayed time. @param {number} frame The browser's timestamp of this frame. */
  tick(frame) {
    this.clock.tick(frame);
    this.#followNewScene();
  }

  /** Shows the present, without an earlier event, so that the effect of a fault is visible. Live values remain. */
  showPresent() {
    const liveLayer = /** @type {const} */ (["average", "write"]).find((layer) => this.shows(layer));
    this.clock.goLive();
    this.followScene();
    if (liveLayer) this.chooseLayer(liveLayer);
  }

  /** Shows the present without an earlier event or write, which would pass for the result of the next one. */
  clearResult() {
    this.clock.goLive();
    if (this.shows("event") || this.shows("write")) this.chooseLayer("status");
  }

  /** Shows an event that the user has sent, as soon as the stream has reported it. @param {string} id */
  onEventSent(id) {
    this.#sentEvent = id;
    this.#showSentEvent();
  }

  #showSentEvent() {
    if (this.#sentEvent === null || !this.#live.events.has(this.#sentEvent)) return;
    this.#sentEvent = null;
    this.chooseEvent(null);
  }

  /** Records a write, or how far it has spread. @param {Write | null} write */
  onWrite(write) {
    if (isEqual(write, this.#live.write)) return;
    this.#record({ kind: "write", write });
    const stored = { session: sessionOf(this.#snapshotEntry), write, sceneWrite: this.#sceneWrite };
    sessionStorage.setItem(STORED_WRITE, JSON.stringify(stored));
  }

  /** Restores the last write after a reload, unless it belongs to an earlier run of the demo. A scene repeats its own. */
  #restoreWrite() {
    const { session, write, sceneWrite } = JSON.parse(sessionStorage.getItem(STORED_WRITE) ?? "{}");
    if (session !== sessionOf(this.#snapshotEntry) || !write || write.copies) return;
    this.#live.write = write;
    this.#sceneWrite = sceneWrite;
    if (!this.#live.caption) this.#layer = "write";
  }

  /** @param {Story | null} story @param {string[][]} sides The groups of nodes that no partition divides. */
  onStory(story, sides) {
    this.#recordStory(story, sides);
    this.#firstStoryAt ||= this.clock.now;
  }

  /** @param {Story | null} story @param {string[][]} sides */
  #recordStory(story, sides) {
    const before = this.#live.story;
    const partition = sides.length > 1 ? { sides, isHealed: false } : { sides: this.#healedSides(story), isHealed: true };
    if (isEqual([story, partition], [before, this.#live.partition])) return;
    this.#record({ kind: "story", story, partition });
    for (const id of this.#eventStories.keys()) if (!this.#live.events.has(id) && id !== before?.event) this.#eventStories.delete(id);
    if (story?.event) this.#eventStories.set(story.event, story);
    this.#followSceneWrite(story, before);
  }

  /** @param {Story | null} story @param {Story | null} before */
  #followSceneWrite(story, before) {
    const { step, written, readers } = story ?? {};
    const id = JSON.stringify([step, written]);
    const hasSpread = this.#live.write?.copies && !isEqual(readers, before?.readers);
    if (id === this.#sceneWrite && !hasSpread) return;
    this.#sceneWrite = id;
    if (written && readers) {
      const running = [...this.#live.nodes.values()].filter(({ name, runs }) => runs !== "stopped" || readers.includes(name));
      const copies = Object.fromEntries(running.map(({ name }) => [name, readers.includes(name) ? written : null]));
      this.onWrite({ written, copies });
    } else if (written) this.onWrite({ written });
    else if (this.#live.write?.copies) this.onWrite(null);
  }

  /** The sides of a healed partition stay apart until they have found each other. @param {Story | null} story */
  #healedSides(story) {
    if (story?.healed.length) return story.healed;
    const { views, partition } = this.#live;
    const isDivided = partition.sides.flat().some((name) => views.has(name) && seen(this.#live, name).shown === "dead");
    return isDivided ? partition.sides : [];
  }

  /** Applies a change that is not on the stream. @param {Omit<Item, "entry" | "at_ms">} change */
  #record(change) {
    const item = { ...change, entry: "", at_ms: this.clock.now };
    this.#live.apply(item);
    this.history.add(item);
    this.revision += 1;
  }

  /** Shows an event only until the next scene begins, however soon that is. @param {string} id */
  showEvent(id) {
    this.#followNewScene();
    this.chooseEvent(id);
    this.#layerHeldUntil = 0;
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

  /** @param {Picture} picture @param {number} requestMs How long the request took. */
  onPicture(picture, requestMs) {
    const isFirst = !this.known;
    Object.assign(this, { known: true, demo: picture.demo, ring: picture.ring, me: picture.me, roundMs: picture.round_ms });
    this.clock.observe(picture.now_ms, requestMs + 1);
    this.steps = picture.steps ?? [];
    this.#snapshotEntry = picture.entry;
    this.#live = Moment.of(picture, this.#live);
    if (isFirst && this.demo) this.#restoreWrite();
    this.history.restart(Moment.of(picture, isFirst ? this.#live : this.history.moment(picture.now_ms)));
    if (this.demo) this.onSample("phi", phiOf(picture), picture.now_ms);
    this.#followNewScene();
    this.#showSentEvent();
    this.#seen.clear();
    this.revision += 1;
  }

  /** @param {Connection} connection */
  onConnection(connection) {
    if (this.connection === connection) return;
    this.connection = connection;
    this.#record({ kind: "connection", state: connection });
  }

  /** @param {Item} item */
  onItem(item) {
    const untyped = /** @type {unknown} */ (item);
    this.clock.observe(item.at_ms);
    if (item.kind === "packet") return this.history.packet(/** @type {Packet} */ (untyped));
    if (item.kind === "exchange") return this.onSample("exchange", item, item.at_ms);
    if (item.kind === "traffic") this.history.addTraffic(/** @type {Traffic} */ (untyped));
    else if (item.kind === "kept") {
      if (isEqual(item.kept, this.#live.kept)) return;
      this.#live.apply(item);
      this.history.add(item);
    } else if (sessionOf(item.entry) === sessionOf(this.#snapshotEntry)) {
      this.history.add(item);
      // The snapshot includes the items that arrived while it was fetched, and those that a resumed stream repeats.
      if (numberOf(item.entry) > numberOf(this.#snapshotEntry)) this.#applyNew(item);
    }
    this.revision += 1;
  }

  /** @param {Item} item */
  #applyNew(item) {
    // An event that is sent from the terminal or through the API appears too.
    const isNewEvent = item.kind === "event" && !this.#live.events.has(item.id ?? "");
    if (isNewEvent && !this.#isPlaying && this.clock.live) this.#layer ??= "event";
    this.#live.apply(item);
    if (item.kind === "caption") this.#followNewScene();
    this.#showSentEvent();
    if (item.member) this.#seen.delete(item.member.name);
    else if (item.kind === "runs") this.#seen.clear();
  }

  /** Called once a second, so that the history gets keyframes even while the stream is idle. */
  keep() {
    if (!this.known) return;
    this.#live.at = Math.max(this.#live.at, this.connection === "live" ? this.clock.now : 0);
    this.history.keep(this.#live);
  }
}

/** @param {unknown} a @param {unknown} b */
const isEqual = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/** Returns the layer that shows a scene. That of an event opens with its replay. @param {Story | null} story @returns {Layer} */
function layerOf(story) {
  if (story?.written) return "write";
  return story?.step === "average" && !story.preparation ? "average" : "status";
}

/** @param {Picture} picture @returns {Phi} */
function phiOf({ views }) {
  const ofView = (/** @type {Picture["views"][string]} */ view) => Object.fromEntries(Object.entries(view).map(([name, { phi }]) => [name, phi]));
  return Object.fromEntries(Object.entries(views).map(([observer, view]) => [observer, ofView(view)]));
}

/** Returns the run of the server to which a journal entry belongs. @param {string} entry `session.number` */
const sessionOf = (entry) => entry.split(".")[0];
/** @param {string} entry `session.number` */
const numberOf = (entry) => Number(entry.split(".")[1]);
