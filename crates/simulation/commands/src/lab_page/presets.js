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
      "Without repair those nodes never get the update, while ACK and NAK detect the gap and fill it with extra messages.",
    settings: {
      setup: "tree-repair:fan-out=3,repair=none",
      beside: "tree-repair:fan-out=3,repair=ack,every=2",
      third: "tree-repair:fan-out=3,repair=nak,session=2,sessions=1",
      nodes: "40",
      latency: SLOW,
    },
  },
  {
    name: "push-pull",
    title: "Push and pull",
    explanation:
      "Push sends the fewest messages, but its nodes lose interest before the last few are reached. " +
      "Pull reaches them because they ask for themselves, and push-pull is the fastest because it does both.",
    settings: {
      setup: "rumor:exchange=push,k=2",
      beside: "rumor:exchange=pull,k=2",
      third: "rumor:exchange=push-pull,k=2",
      nodes: "100",
      layout: "infection",
    },
  },
  {
    name: "anti-entropy",
    title: "Rumor and anti-entropy",
    explanation:
      "Rumor mongering stops by itself and then sends nothing, but it misses a few nodes. " +
      "Anti-entropy reaches every node, and keeps sending about one message per node and cycle after all have the update.",
    settings: {
      setup: "rumor:exchange=push,k=2",
      beside: "antientropy",
      nodes: "100",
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
      "A SYN lists digests as node:generation:version, the ACK requests what its sender lacks and carries what it has newer, " +
      "and the ACK2 carries what was requested. Step through the messages to follow the value load=5.2 from n1 to all nodes.",
    settings: { setup: "syn-ack", nodes: "4", seed: "2", latency: "20ms", speed: "0.05", at: "0.25" },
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
    settings: { setup: "overlay-healing:fail=70%", nodes: "150", speed: "0.5" },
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
