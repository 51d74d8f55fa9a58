// The state of the cluster at one time: its nodes, their membership views, the nodes that have each event, and the demo's scene.
//
// Stream items change the state only here. Views are copied on write, so copying a moment costs one entry per observer,
// and later changes do not affect the copy.

/** @import {Caption, Infection, Item, Kept, Node, Partition, Picture, Row, Rumor, Scene, Status, Story, Write} from "./types.js" */

/** The maximum number of events, which matches the server's limit. */
const MAX_EVENTS = 64;

/** The member status that each kind of stream item reports. */
const STATUS_BY_KIND = /** @type {Record<string, Status>} */ ({
  up: "alive",
  refuted: "alive",
  suspect: "suspect",
  dead: "dead",
  left: "left",
});

export class Moment {
  at = 0;
  loss = 0;
  /** Whether the cluster uses partial membership. */
  partial = false;
  /** Whether the page had lost its connection, so that the rest is the state of an earlier time. */
  isStale = false;
  /** @type {Map<string, Node>} */
  nodes = new Map();
  /** @type {Map<string, Row>} By observer. */
  views = new Map();
  /** The rows that are not shared with a copy, and so can be changed in place. @type {WeakSet<Row>} */
  #ownedRows = new WeakSet();
  /** @type {Map<string, Rumor>} Oldest first. */
  events = new Map();
  /** @type {Map<string, Map<string, Infection>>} By event, then by node. */
  infections = new Map();
  /** @type {Kept[]} */
  kept = [];
  /** @type {Write | null} The last write from the demo's controls or scenes. */
  write = null;
  /** @type {Story | null} */
  story = null;
  /** @type {Partition} */
  partition = { sides: [], isHealed: false };
  /** @type {Caption | null} The demo's scene, or null once the scenes have ended. */
  caption = null;
  /** @type {Map<string, Scene>} The results of the demo's scenes, by name. */
  scenes = new Map();

  /** @param {Picture} picture @param {Moment} before Supplies the parts that a snapshot does not include. */
  static of(picture, { kept, write, story, partition }) {
    const moment = Object.assign(new Moment(), { kept, write, story, partition });
    moment.caption = picture.caption ?? null;
    moment.scenes = new Map(picture.scenes?.map((scene) => [scene.step, scene]));
    moment.at = picture.now_ms;
    moment.loss = picture.loss;
    moment.partial = picture.membership === "partial";
    for (const node of picture.nodes) moment.nodes.set(node.name, node);
    for (const [observer, targets] of Object.entries(picture.views)) {
      const row = new Map();
      for (const [target, { status, incarnation, by, since_ms }] of Object.entries(targets)) {
        row.set(target, { status, incarnation, by, since: picture.now_ms - since_ms });
      }
      moment.views.set(observer, row);
    }
    for (const rumor of picture.events) moment.events.set(rumor.id, rumor);
    for (const [id, list] of Object.entries(picture.infections)) {
      moment.infections.set(id, new Map(list.map((infection) => [infection.node, infection])));
    }
    return moment;
  }

  /** Returns an independent copy. */
  copy() {
    const copy = new Moment();
    this.#ownedRows = new WeakSet();
    copy.at = this.at;
    copy.loss = this.loss;
    copy.partial = this.partial;
    copy.isStale = this.isStale;
    copy.nodes = new Map(this.nodes);
    copy.views = new Map(this.views);
    copy.events = new Map(this.events);
    copy.infections = new Map(this.infections);
    copy.kept = this.kept;
    copy.write = this.write;
    copy.story = this.story;
    copy.partition = this.partition;
    copy.caption = this.caption;
    copy.scenes = new Map(this.scenes);
    return copy;
  }

  /**
   * Undoes the events, deliveries and removals after `at`. Membership cannot be rewound.
   * @param {number} at
   */
  rewind(at) {
    for (const { id, at_ms } of this.events.values()) if (at_ms > at) this.events.delete(id);
    for (const [id, existing] of this.infections) {
      const earlier = [...existing].filter(([, { at_ms }]) => at_ms <= at);
      const asOfThen = (/** @type {Infection} */ one) =>
        (one.removed_ms ?? Infinity) > at ? { ...one, state: /** @type {const} */ ("infective") } : one;
      this.infections.set(id, new Map(earlier.map(([node, infection]) => [node, asOfThen(infection)])));
    }
  }

  /** @param {Item} item */
  apply(item) {
    this.at = Math.max(this.at, item.at_ms);
    if (item.member && item.at && STATUS_BY_KIND[item.kind]) this.#applyStatus(item);
    else if (item.kind === "event" && item.id) this.#applyDelivery(item);
    else if (item.kind === "infection" && item.id) this.#applyRemoval(item);
    else if (item.kind === "runs") this.#applyRunState(item);
    else if (item.kind === "loss") this.loss = item.percent ?? 0;
    else if (item.kind === "connection") this.isStale = item.state === "lost";
    else if (item.kind === "kept") this.kept = item.kept ?? [];
    else if (item.kind === "write") this.write = item.write ?? null;
    else if (item.kind === "story") Object.assign(this, { story: item.story, partition: item.partition });
    else if (item.kind === "caption" || item.kind === "scene") this.#applyScene(item);
  }

  /** @param {Item} item */
  #applyScene(item) {
    const scene = "step" in item ? /** @type {Scene} */ (/** @type {unknown} */ (item)) : null;
    if (item.kind === "caption") this.caption = scene;
    if (scene && item.kind === "scene") this.scenes.set(scene.step, scene);
    else if (scene) this.scenes.delete(scene.step);
  }

  /** @param {Item} item */
  #applyStatus({ kind, at, at_ms, member, by }) {
    if (!member || !at) return;
    if (!this.nodes.has(member.name)) {
      const address = member.addresses[0] ?? "";
      this.nodes.set(member.name, { name: member.name, address, zone: member.tags.zone ?? null, watched: false, runs: "runs" });
    }
    const row = this.#writableRow(at);
    // Under partial membership, "left" means that the member is no longer a neighbour. It may still be in the cluster.
    if (this.partial && kind === "left") {
      row.delete(member.name);
      return;
    }
    const before = row.get(member.name);
    const status = STATUS_BY_KIND[kind];
    const accusers = status === "alive" || status === "left" ? null : by ? [by] : (before?.by ?? null);
    const since = before?.status === status ? before.since : at_ms;
    row.set(member.name, { status, incarnation: member.incarnation, since, by: accusers });
  }

  /**
   * Returns an observer's view for writing, and copies it first if it is shared.
   * @param {string} observer
   */
  #writableRow(observer) {
    const existing = this.views.get(observer);
    if (existing && this.#ownedRows.has(existing)) return existing;
    const row = new Map(existing);
    this.#ownedRows.add(row);
    this.views.set(observer, row);
    return row;
  }

  /** @param {Item} item */
  #applyDelivery({ at, at_ms, id, name, payload, from, via, hop }) {
    if (!id || !at) return;
    if (!this.events.has(id)) {
      const addressed = [...this.nodes.values()].filter(({ watched, runs }) => watched && runs !== "stopped").length;
      this.events.set(id, { id, name: name ?? "", payload: payload ?? "", from: from ?? at, at_ms, addressed });
      for (const old of this.events.keys()) {
        if (this.events.size <= MAX_EVENTS) break;
        this.events.delete(old);
        this.infections.delete(old);
      }
    }
    const existing = this.infections.get(id);
    if (existing?.has(at)) return;
    this.infections.set(id, new Map(existing).set(at, { node: at, via: via ?? null, hop: hop ?? 0, at_ms, state: "infective" }));
  }

  /** @param {Item} item */
  #applyRemoval({ at, at_ms, id, state }) {
    const existing = id === undefined ? undefined : this.infections.get(id);
    const infection = at === undefined ? undefined : existing?.get(at);
    if (!id || !existing || infection?.state !== "infective" || state !== "removed") return;
    this.infections.set(id, new Map(existing).set(infection.node, { ...infection, state: "removed", removed_ms: at_ms }));
  }

  /** @param {Item} item */
  #applyRunState({ node, runs }) {
    const existing = node === undefined ? undefined : this.nodes.get(node);
    if (!existing || !runs) return;
    this.nodes.set(existing.name, { ...existing, runs });
    if (runs === "stopped" || runs === "paused") this.views.delete(existing.name);
  }
}
