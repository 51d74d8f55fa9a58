// Changes of the settings that affect other settings. The page reports whatever it changes, keeps or ignores on its own.

import { MAX_INFECTION_NODES } from "./layout.js";
import { maxNodes, nodeCounts } from "./limits.js";
import { formatSetup, parseSetup, protocolOf, sharedValues } from "./protocols.js";
import { DEFAULTS, describe, nonDefault, PANES, parseRootCrash, setups } from "./settings.js";
import { VIEWS } from "./views.js";

/** @import {PaneName, Settings} from "./settings.js" */

/**
 * @typedef {object} Edit
 * @property {Partial<Settings>} changes
 * @property {string[]} [notes] Sentences about the effects that the user did not ask for.
 */

/** Returns a smaller cluster size if a pane would refuse the current one. @param {Settings} settings */
const fitNodes = (settings) => (Number(settings.nodes) > maxNodes(settings) ? { nodes: nodeCounts(settings).at(-1) } : {});

/** Returns a sentence that lists `items`, or none if there are no items. @param {string} lead @param {string[]} items */
const listing = (lead, items) => (items.length > 0 ? [`${lead}: ${items.join(", ")}.`] : []);

/** Describes the changes that have an effect. @param {Settings} settings @param {Partial<Settings>} changes */
function describeChanges(settings, changes) {
  const names = /** @type {(keyof Settings)[]} */ (Object.keys(changes));
  return names
    .filter((name) => changes[name] !== settings[name])
    .map((name) => `${name} from ${settings[name] || "none"} to ${changes[name] || "none"}`);
}

/** Returns the parameters of one setup that another lacks. @param {string} before @param {string} after */
function removedParameters(before, after) {
  const kept = parseSetup(after).values;
  return [...parseSetup(before).values].filter(([key]) => !kept.has(key)).map((pair) => pair.join("="));
}

/**
 * Selects a pane's protocol. The shared settings stay, unless the protocol needs others.
 * @param {Settings} settings @param {PaneName} pane @param {string} name @returns {Edit}
 */
export function selectProtocol(settings, pane, name) {
  const { scenario, onGraph, view } = protocolOf(name);
  const setup = formatSetup(name, sharedValues(settings[pane], name));
  /** @type {Partial<Settings>} */
  const required = { ...scenario };
  if (!onGraph) required.topology = "";
  if (view === "average" && parseRootCrash(settings.crash)) required.crash = "";
  Object.assign(required, fitNodes({ ...settings, ...required, [pane]: setup }));
  const kept = nonDefault(settings)
    .filter((key) => !(key in required))
    .map((key) => describe(settings, key));
  for (const [key, value] of parseSetup(setup).values) kept.push(`${key} ${value}`);
  const notes = [
    ...listing(`Changed for ${name}${setups(settings).length > 1 ? ", in all panes" : ""}`, describeChanges(settings, required)),
    ...listing("Removed with the previous protocol", removedParameters(settings[pane], setup)),
    ...listing("Kept", kept),
  ];
  return { changes: { ...required, [pane]: setup }, notes };
}

/**
 * Sets a parameter of a pane's protocol. An empty value restores its default.
 * @param {Settings} settings @param {PaneName} pane @param {{key: string, value: string}} parameter @returns {Edit}
 */
export function setParameter(settings, pane, { key, value }) {
  const { name, values } = parseSetup(settings[pane]);
  if (value === "") values.delete(key);
  else values.set(key, value);
  const setup = formatSetup(name, values);
  const required = fitNodes({ ...settings, [pane]: setup });
  const notes = [
    ...listing("No longer set", removedParameters(settings[pane], setup)),
    ...listing(`Changed for ${key} ${value}`, describeChanges(settings, required)),
  ];
  return { changes: { ...required, [pane]: setup }, notes };
}

/** Selects one topology for all panes. @param {Settings} settings @param {string} topology @returns {Edit} */
export function selectTopology(settings, topology) {
  /** @type {Partial<Settings>} */
  const required = {};
  for (const pane of PANES) {
    const { name, values } = parseSetup(settings[pane]);
    if (values.delete("topology")) required[pane] = formatSetup(name, values);
  }
  if (topology && parseFloat(settings.churn) > 0) required.churn = DEFAULTS.churn;
  Object.assign(required, fitNodes({ ...settings, ...required, topology }));
  return { changes: { ...required, topology }, notes: listing("Changed for this topology", describeChanges(settings, required)) };
}

/** Sets the crash, which replaces one of the other kind. @param {Settings} settings @param {string} crash @returns {Edit} */
export function setCrash(settings, crash) {
  const changesKind = settings.crash !== "" && crash !== "" && !parseRootCrash(settings.crash) !== !parseRootCrash(crash);
  return { changes: { crash }, notes: changesKind ? [`A run has one crash, so ${crash} replaces ${settings.crash}.`] : [] };
}

/** Returns a sentence for each setting that has no effect on a pane. @param {Settings} settings */
export function ineffectiveSettings(settings) {
  const names = [...new Set(setups(settings).map((setup) => parseSetup(setup).name))];
  const notes = [];
  if (settings.until) {
    const unaffected = names.filter((name) => protocolOf(name).scenario || protocolOf(name).fullStack);
    notes.push(...listing(`Running until cycle ${settings.until} does not apply to`, unaffected));
  }
  if (settings.layout === "infection") {
    const unaffected = names.filter((name) => !VIEWS[protocolOf(name).view ?? "epidemic"].arrows);
    if (Number(settings.nodes) > MAX_INFECTION_NODES) notes.push(`Above ${MAX_INFECTION_NODES} nodes, the layout does not show who infected whom.`);
    notes.push(...listing("The layout by infection does not apply to", unaffected));
  }
  if (settings.topology === "file" && settings.nodes !== DEFAULTS.nodes) {
    notes.push(`The edge list sets the number of nodes, instead of ${settings.nodes}.`);
  }
  return notes;
}
