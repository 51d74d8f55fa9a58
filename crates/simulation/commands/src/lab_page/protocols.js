// The protocols that the page offers, with their parameters. A setup is a protocol in text form: `rumor:exchange=push,k=3`.

/** @import {Settings} from "./settings.js" */
/** @import {ViewName} from "./views.js" */

/** @typedef {Map<string, string>} Values */
/**
 * @typedef {object} Parameter
 * @property {string} key
 * @property {string} label
 * @property {string} initial The server's default.
 * @property {string[]} [options] The choices. Without them, the parameter is a number from `min` to `max`.
 * @property {number} [min] The default is 1.
 * @property {number} [max]
 * @property {boolean} [wide]
 * @property {(values: Values) => boolean} [when] Whether the parameter applies, given the other values.
 */
/**
 * @typedef {object} Protocol
 * @property {Parameter[]} parameters
 * @property {ViewName} [view] The default is `epidemic`.
 * @property {boolean} [sendLoop] Whether the origin sends to a fixed list of recipients, instead of random peers.
 * @property {boolean} [fullStack] Whether it runs in complete nodes.
 * @property {boolean} [onGraph] Whether it can run on a topology.
 * @property {number} [maxNodes] The largest cluster of a scenario.
 * @property {Partial<Settings>} [scenario] For a scripted run, which injects its own faults: the settings that suit it.
 */

/** @param {Values} values */
const usesCounter = (values) => values.get("stop") !== "linked" && !values.has("miss");
/** @param {Values} values */
const hasBackup = (values) => (values.get("sync-every") ?? "none") !== "none";
/** @param {Values} values */
const pushesFirst = (values) => values.get("exchange") === "push-then-pull";
/** Push-then-pull always stops by a counter with feedback. @param {Values} values */
const choosesStop = (values) => !pushesFirst(values);
/** @param {Values} values */
const choosesFeedback = (values) => choosesStop(values) && usesCounter(values);
/** @param {string} repair */
const repairsBy = (repair) => (/** @type {Values} */ values) => values.get("repair") === repair;

const BOOLEAN = ["true", "false"];
const BURST = { key: "burst", label: "Sends/cycle", initial: "8", max: 1000 };
const BACKUP = {
  key: "sync-every",
  label: "Anti-entropy every",
  initial: "none",
  options: ["none", "2", "5", "10", "20", "50"],
  wide: true,
};
const TREE = [
  { key: "fan-out", label: "Fan-out", initial: "8", min: 2, max: 1024 },
  { key: "repair", label: "Repair", initial: "none", options: ["none", "ack", "nak"] },
  BURST,
  { key: "every", label: "ACK every", initial: "4", max: 1000, when: repairsBy("ack") },
  { key: "session", label: "Session at", initial: "8", max: 60, when: repairsBy("nak") },
  { key: "sessions", label: "Sessions", initial: "5", max: 10, when: repairsBy("nak") },
];
/** @type {Protocol} */
const AVERAGING = {
  view: "average",
  onGraph: true,
  parameters: [{ key: "accuracy", label: "Accuracy", initial: "1%", options: ["10%", "1%", "0.1%"] }],
};
/** The names on the command line that stand for a setup below. */
const ALIASES = new Map([
  ["push", "rumor:exchange=push"],
  ["pull", "rumor:exchange=pull"],
  ["push-pull", "rumor:exchange=push-pull"],
  ["gossip", "rumor"],
  ["anti-entropy", "antientropy"],
  ["direct-mail", "mail"],
]);
/** The headings of the protocols whose names are abbreviated. */
const TITLES = new Map([
  ["rumor", "gossip (rumor)"],
  ["antientropy", "anti-entropy"],
  ["mail", "direct mail"],
  ["tree-repair", "rebuilt tree"],
]);
/** The settings that all scenarios start with. Their scripts and timeouts assume a short latency. */
const SCRIPTED = { crash: "", churn: "0%", cut: "", until: "", latency: "20ms..80ms" };

/** @type {Record<string, Protocol>} */
export const PROTOCOLS = {
  rumor: {
    onGraph: true,
    parameters: [
      {
        key: "exchange",
        label: "Exchange",
        initial: "push",
        options: ["push", "pull", "push-pull", "push-then-pull"],
        wide: true,
      },
      { key: "contacts", label: "Contacts", initial: "1", max: 20 },
      { key: "k", label: "k", initial: "3", max: 1000, when: usesCounter },
      { key: "stop", label: "Stop", initial: "counter", options: ["counter", "coin", "linked"], when: choosesStop },
      { key: "feedback", label: "Feedback", initial: "true", options: BOOLEAN, when: choosesFeedback },
      { key: "rumor-every", label: "Interval", initial: "1", max: 1000 },
      BACKUP,
      { key: "redistribute", label: "Redistribute", initial: "true", options: BOOLEAN, when: hasBackup },
      { key: "copies", label: "Copies", initial: "4", max: 20, when: pushesFirst },
      { key: "hops", label: "Hops", initial: "3", max: 20, when: pushesFirst },
    ],
  },
  antientropy: {
    onGraph: true,
    parameters: [
      { key: "exchange", label: "Exchange", initial: "push-pull", options: ["push", "pull", "push-pull"], wide: true },
      {
        key: "compare",
        label: "Compare",
        initial: "merkle",
        options: ["full", "recent", "peel-back", "merkle", "sketch"],
        wide: true,
      },
      { key: "items", label: "Old items", initial: "0", options: ["0", "10", "100", "1000"] },
    ],
  },
  mail: {
    sendLoop: true,
    parameters: [
      { key: "known", label: "Coverage", initial: "100%", options: ["100%", "99%", "90%", "50%"] },
      BURST,
      BACKUP,
    ],
  },
  tree: { view: "tree", sendLoop: true, parameters: TREE },
  flood: { parameters: [{ key: "fan-out", label: "Fan-out", initial: "4", max: 35 }] },
  "push-sum": AVERAGING,
  "push-pull-averaging": AVERAGING,
  "flow-updating": AVERAGING,
  aggregate: { ...AVERAGING, onGraph: false },
  events: {
    fullStack: true,
    parameters: [
      {
        key: "spread",
        label: "Dissemination",
        initial: "backlog",
        options: ["backlog", "rumor", "mail", "tree", "plumtree"],
        wide: true,
      },
    ],
  },
  membership: { fullStack: true, parameters: [{ key: "gossip", label: "Gossip", initial: "true", options: BOOLEAN }] },
  "endpoint-state": {
    fullStack: true,
    parameters: [
      { key: "spread", label: "Eager push", initial: "true", options: BOOLEAN },
      { key: "live", label: "Peers/round", initial: "1", max: 3 },
    ],
  },
  "tree-repair": { view: "tree", parameters: TREE, maxNodes: 1_000, scenario: { ...SCRIPTED, nodes: "40" } },
  "syn-ack": {
    view: "exchange",
    parameters: [{ key: "round", label: "Round", initial: "dynamo", options: ["dynamo", "cassandra"], wide: true }],
    maxNodes: 16,
    scenario: { ...SCRIPTED, nodes: "4" },
  },
  "swim-crash": { view: "detection", parameters: [], maxNodes: 64, scenario: { ...SCRIPTED, nodes: "16" } },
  "overlay-healing": {
    view: "overlay",
    parameters: [{ key: "fail", label: "Crashes", initial: "70%", options: ["30%", "50%", "70%", "80%", "90%", "95%"] }],
    maxNodes: 1_000,
    scenario: { ...SCRIPTED, nodes: "150" },
  },
};

/**
 * Returns the protocol of a setup. One that the page does not list has no parameters.
 * @param {string} setup
 * @returns {Protocol}
 */
export function protocolOf(setup) {
  const { name } = parseSetup(setup);
  return Object.hasOwn(PROTOCOLS, name) ? PROTOCOLS[name] : { parameters: [] };
}

/** The value and the label of each protocol in a menu. @type {[string, string][]} */
export const PROTOCOL_OPTIONS = Object.keys(PROTOCOLS).map((name) => [name, TITLES.get(name) ?? name]);

/**
 * Returns the values of a setup that mean the same in the protocol `name`. An equal key is not enough, since a tree's fan-out
 * is not that of a flood: the protocols must share the parameter's definition, or offer the same choice.
 * @param {string} setup @param {string} name @returns {Values}
 */
export function sharedValues(setup, name) {
  const [from, to] = [protocolOf(setup), protocolOf(name)];
  const shared = [...parseSetup(setup).values].filter(([key, value]) => {
    if (key === "topology") return to.onGraph;
    const parameter = to.parameters.find((parameter) => parameter.key === key);
    return parameter && (from.parameters.includes(parameter) || parameter.options?.includes(value));
  });
  return new Map(shared);
}

/** Returns whether a setup runs anti-entropy, which never stops sending. @param {string} setup */
export function isEndless(setup) {
  const { name, values } = parseSetup(setup);
  return name === "antientropy" || hasBackup(values);
}

/** Parses a setup, and expands the command line's names. @param {string} setup @returns {{name: string, values: Values}} */
export function parseSetup(setup) {
  const [given, list = ""] = setup.split(":", 2);
  const [name, implied = ""] = (ALIASES.get(given) ?? given).split(":");
  const pairs = `${implied},${list}`.split(",").filter(Boolean);
  return { name, values: new Map(pairs.map((pair) => /** @type {[string, string]} */ (pair.split("=", 2)))) };
}

/**
 * Formats a setup. Drops the parameters that do not apply, and adds those that the server requires.
 * @param {string} name @param {Values} values
 */
export function formatSetup(name, values) {
  const all = new Map(values);
  for (const { key, initial, when } of protocolOf(name).parameters) {
    if (when && !when(values)) all.delete(key);
    else if (when === pushesFirst && !all.has(key)) all.set(key, initial);
  }
  const pairs = [...all].map(([key, value]) => `${key}=${value}`);
  return pairs.length > 0 ? `${name}:${pairs.join(",")}` : name;
}

/** Returns the heading of a setup's pane. The parameter that selects a variant comes first. @param {string} setup */
export function setupTitle(setup) {
  const { name, values } = parseSetup(setup);
  const [exchange, repair] = [values.get("exchange"), values.get("repair")];
  const variant = exchange ?? (repair === "none" ? "no resend" : repair?.toUpperCase());
  // The timers of a tree's repair are too fine a detail for a heading.
  const timers = ["every", "session", "sessions"];
  const others = [...values].filter(([key]) => !["exchange", "repair", "topology", ...timers].includes(key));
  const labels = others.map(([key, value]) => (value === "true" ? key : `${key} ${value}`));
  return [TITLES.get(name) ?? name, values.get("topology"), variant, ...labels].filter(Boolean).join(", ");
}
