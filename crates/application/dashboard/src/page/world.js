// The page's state: the cluster, the displayed time and the selection. Views update when `revision` changes.

import { Clock } from "./clock.js";
import { inOrder, seen } from "./consensus.js";
import { History } from "./history.js";
import { Moment } from "./moment.js";

/** @import {Seen} from "./consensus.js" */
/** @import {Connection} from "./feed.js" */
/** @import {Caption, Exchange, Item, Packet, Picture, Rumor, Scene, Story, Traffic, Write} from "./types.js" */

/**
 * What the demo's cluster view shows. Each layer includes the status of the nodes.
 * @typedef {"status" | "event" | "average" | "write"} Layer
 */

/** A scene that begins this soon after the user has chosen a layer leaves it in place, so that a result can be seen. */
const LAYER_HOLD_MS = 3_000;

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
  /** @type {Exchange | null} The latest exchange on the stream. */
  exchange = null;
  /** @type {Caption | null} The demo's current scene, or null once the scenes have ended. */
  caption = null;
  /** @type {Map<string, Scene>} The results of the demo's scenes, by name. */
  scenes = new Map();
  /** @type {string[]} The names of all of the demo's scenes, in order. */
  steps = [];
  /** The layer that replaces the scene's own until another scene is shown. @type {Layer | null} */
  #layer = null;
  #layerHeldUntil = 0;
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

  /**
   * Returns the status with which a node is drawn. In a partition, only the peers on its side count, if it has any.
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
    return this.caption !== null && !this.scenes.has(this.caption.step);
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
    if (!isEqual(write, this.#live.write)) this.#record({ kind: "write", write });
  }

  /** @param {Story | null} story @param {string[][]} sides The groups of nodes that no partition divides. */
  onStory(story, sides) {
    const before = this.#live.story;
    const partition = sides.length > 1 ? { sides, isHealed: false } : { sides: this.#healedSides(story), isHealed: true };
    if (isEqual([story, partition], [before, this.#live.partition])) return;
    this.#record({ kind: "story", story, partition });
    if (isEqual([story?.written, story?.readers], [before?.written, before?.readers])) return;
    const { written, readers } = story ?? {};
    if (written && readers) {
      const running = [...this.#live.nodes.values()].filter(({ name, runs }) => runs !== "stopped" || readers.includes(name));
      const copies = Object.fromEntries(running.map(({ name }) => [name, readers.includes(name) ? written : null]));
      this.onWrite({ written, copies, isSupplied: true });
    } else if (written) this.onWrite({ written });
    else if (this.#live.write?.isSupplied) this.onWrite(null);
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
    this.history.add(this.#live, item);
    this.revision += 1;
  }

  /** Shows an event only until the next scene begins, however soon that is. @param {string} id */
  showEvent(id) {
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

  /** @param {Picture} picture */
  onPicture(picture) {
    Object.assign(this, { known: true, demo: picture.demo, ring: picture.ring, me: picture.me, roundMs: picture.round_ms });
    this.clock.set(picture.now_ms);
    this.#setCaption(picture.caption ?? null);
    this.scenes = new Map(picture.scenes?.map((scene) => [scene.step, scene]));
    this.steps = picture.steps ?? [];
    // Snapshots do not include these, so keep them until there are new results.
    const { kept, write, story, partition } = this.#live;
    this.#live = Object.assign(Moment.of(picture), { kept, write, story, partition });
    this.#showSentEvent();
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
      if (isEqual(item.kept, this.#live.kept)) return;
      this.#live.apply(item);
      this.history.add(this.#live, item);
    } else if (!isAfter(item.entry, this.#snapshotEntry)) return;
    else if (item.kind === "caption") this.#setCaption("step" in item ? /** @type {Caption} */ (untyped) : null);
    else if (item.kind === "scene") this.onScene(/** @type {Scene} */ (untyped));
    else {
      // An event that is sent from the terminal or through the API appears too.
      const isNewEvent = item.kind === "event" && !this.#live.events.has(item.id ?? "");
      if (isNewEvent && !this.#isPlaying) this.#layer ??= "event";
      this.#live.apply(item);
      this.history.add(this.#live, item);
      this.#showSentEvent();
      if (item.member) this.#seen.delete(item.member.name);
      else if (item.kind === "runs") this.#seen.clear();
    }
    this.revision += 1;
  }

  /** @param {Caption | null} caption */
  #setCaption(caption) {
    const isNew = caption?.step !== this.caption?.step || caption?.preparation !== this.caption?.preparation;
    this.caption = caption;
    if (!caption) return;
    this.scenes.delete(caption.step);
    if (isNew && performance.now() >= this.#layerHeldUntil) this.followScene();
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

/** @param {unknown} a @param {unknown} b */
const isEqual = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/** Returns the layer that shows a scene. That of an event opens with its replay. @param {Story | null} story @returns {Layer} */
function layerOf(story) {
  if (story?.written) return "write";
  return story?.step === "average" && !story.preparation ? "average" : "status";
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
