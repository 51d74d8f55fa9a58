// The presets: one run or comparison for each use of gossip. A browser test checks each explanation against its run.

/** @import {Settings} from "./settings.js" */

/**
 * @typedef {object} Preset
 * @property {string} name The value of `preset` in the URL.
 * @property {string} title
 * @property {string} explanation Two sentences.
 * @property {Partial<Settings>} settings
 */

/** A latency at which a reader can follow single hops. */
const SLOW = "300ms..500ms";

/** @type {Preset[]} */
export const PRESETS = [
  {
    name: "why-gossip",
    title: "Why gossip",
    explanation:
      "Each sender crashes after half of the copies that it would have sent, so direct mail and the tree miss half of the " +
      "nodes. Gossip reaches all or nearly all, because no node depends on one path, but it sends many more messages and is " +
      "slower than the tree.",
    settings: {
      setup: "mail",
      beside: "tree:fan-out=4",
      third: "rumor:exchange=push,k=3",
      nodes: "81",
      crash: "root@50%",
      latency: SLOW,
      layout: "infection",
    },
  },
  {
    name: "direct-mail",
    title: "Direct mail",
    explanation:
      "The sender mails the update to the other 60 nodes, four per cycle, and crashes halfway through its list. " +
      "No receiver passes the update on, so the remaining 30 nodes never get it.",
    settings: { setup: "mail:burst=4", nodes: "61", crash: "root@50%", latency: SLOW, until: "12", layout: "infection" },
  },
  {
    name: "tree",
    title: "Tree",
    explanation:
      "An inner node has crashed, so its whole subtree misses the update, and at cycle 3 the tree is rebuilt around it. " +
      "Only a resend fills the gap: a parent resends what a child's ACK lacks, or a digest reveals it and the child sends a NAK.",
    settings: {
      setup: "tree-repair:fan-out=3,repair=none",
      beside: "tree-repair:fan-out=3,repair=ack,every=2",
      third: "tree-repair:fan-out=3,repair=nak,session=2,sessions=1",
      nodes: "40",
      latency: SLOW,
      speed: "0.5",
    },
  },
  {
    name: "push-pull",
    title: "Push and pull",
    explanation:
      "With push, only nodes that have the update send; with pull, every node sends a request in every cycle, even if nothing " +
      "is new. So few updates favour push, while many favour pull: they share the requests, and pull can stop sooner " +
      "(after k useless contacts) without missing more nodes.",
    // With these counters, push and pull miss about as few nodes (Demers et al. 1987, tables 1 and 3).
    settings: {
      setup: "rumor:exchange=push,k=5",
      beside: "rumor:exchange=pull,k=2",
      third: "rumor:exchange=push-pull,k=2",
      nodes: "30",
      seed: "2",
      latency: "200ms..300ms",
      layout: "infection",
      chart: "rates",
      speed: "0.5",
    },
  },
  {
    name: "anti-entropy",
    title: "Rumor and anti-entropy",
    explanation:
      "Rumor mongering (the SIR model) stops by itself and then sends nothing, but it misses a few nodes. " +
      "Anti-entropy (the SI model) reaches every node, and then keeps sending about one digest per node and cycle.",
    settings: {
      setup: "rumor:exchange=push,k=2",
      beside: "antientropy",
      nodes: "100",
      latency: "100ms..200ms",
      until: "30",
      layout: "infection",
      chart: "messages",
    },
  },
  {
    name: "topology",
    title: "Topologies",
    explanation:
      "When nodes can reach only their neighbours, the update needs longest on a ring, where it has just two fronts. " +
      "It is much faster on a grid, or in a small world: a ring with links to the second neighbours and a few random shortcuts.",
    settings: {
      setup: "antientropy:topology=ring",
      beside: "antientropy:topology=grid",
      third: "antientropy:topology=small-world",
      nodes: "64",
      until: "1",
    },
  },
  {
    name: "syn-ack",
    title: "SYN, ACK, ACK2",
    explanation:
      "In each round, a node sends its versions in a SYN to a live peer, and sometimes to the seed and to an unreachable peer. " +
      "The ACK carries newer rows and asks for older ones, which the ACK2 brings: step through to follow load=5.2 from n1.",
    settings: { setup: "syn-ack:round=cassandra", nodes: "5", seed: "29", latency: "10ms..40ms", speed: "0.05", at: "0.21" },
  },
  {
    name: "swim",
    title: "SWIM",
    explanation:
      "A node whose ping gets no ack asks other nodes to ping for it, and suspects the target only when they fail too. " +
      "The suspicion spreads on pings and acks, and when it times out unrefuted, every node lists the crashed node as dead.",
    settings: { setup: "swim-crash", nodes: "16", latency: "80ms..160ms", speed: "0.5" },
  },
  {
    name: "overlay",
    title: "Overlay",
    explanation:
      "Each node has about five neighbours, so when 70% of the nodes crash at cycle 2, the overlay falls into pieces. " +
      "HyParView replaces crashed neighbours from each node's passive view until the survivors are connected again.",
    settings: { setup: "overlay-healing:fail=70%", nodes: "80", speed: "0.5" },
  },
  {
    name: "average",
    title: "Average",
    explanation:
      "Each node starts with its own value and sends half of its sum and weight to a random peer in every cycle. " +
      "The error shrinks exponentially, until every estimate is within 1% of the true average.",
    settings: { setup: "push-sum", nodes: "100", until: "20" },
  },
];
