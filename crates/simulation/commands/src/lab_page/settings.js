// The settings of the page, which are stored only in its URL.

import { PRESETS } from "./presets.js";
import { isEndless } from "./protocols.js";
import { CYCLE } from "./snapshot.js";

/**
 * @typedef {object} Settings
 * @property {string} preset The name of the preset that the runs belong to, or empty.
 * @property {string} setup The protocol of the first pane, as on the command line.
 * @property {string} beside The protocol of the second pane, or empty.
 * @property {string} third The protocol of the third pane, or empty.
 * @property {string} topology A model, `file` for an edge list that the user chooses, or empty.
 * @property {string} nodes
 * @property {string} seed
 * @property {string} loss
 * @property {string} latency
 * @property {string} crash
 * @property {string} churn
 * @property {string} cut
 * @property {string} horizon
 * @property {string} until The cycle up to which a finished run continues, or empty for the default.
 * @property {string} layout `infection` arranges the nodes by who infected whom. Empty selects the protocol's layout.
 * @property {string} chart `states`, `messages` or `rates`. Empty selects the protocol's chart.
 * @property {string} at The cycle at which playback is paused, or empty while it plays.
 * @property {string} speed In cycles per second.
 */

/** @typedef {{crash: number | null, cut: number[] | null}} Faults The times of the crash and the partition, in microseconds. */

/** The settings that select a protocol, one for each pane. */
export const PANES = /** @type {const} */ (["setup", "beside", "third"]);
/** @typedef {typeof PANES[number]} PaneName */
/** The settings that all panes send to the server. */
const SHARED = /** @type {const} */ ([
  "topology",
  "nodes",
  "seed",
  "loss",
  "latency",
  "crash",
  "churn",
  "cut",
  "horizon",
  "until",
]);
/** The default of `until` for a protocol that never stops sending. */
const ENDLESS_UNTIL = "30";

/** @type {Settings} */
export const DEFAULTS = {
  preset: "",
  setup: "rumor:exchange=push,k=3",
  beside: "",
  third: "",
  topology: "",
  nodes: "1000",
  seed: "1",
  loss: "0%",
  latency: "20ms..80ms",
  crash: "",
  churn: "0%",
  cut: "",
  horizon: "1000",
  until: "",
  layout: "",
  chart: "",
  at: "",
  speed: "1",
};
const NAMES = /** @type {(keyof Settings)[]} */ (Object.keys(DEFAULTS));
/**
 * The checks of the settings that the server does not validate.
 * @type {Partial<Record<keyof Settings, (value: string) => boolean>>}
 */
const IS_VALID = {
  layout: (value) => ["", "infection"].includes(value),
  chart: (value) => ["", "states", "messages", "rates"].includes(value),
  at: (value) => Number.isFinite(Number(value)) && Number(value) >= 0,
  speed: (value) => Number.isFinite(Number(value)) && Number(value) > 0,
};

/** Returns the names of the settings for all panes that differ from their defaults. @param {Settings} settings */
export function nonDefault(settings) {
  const names = /** @type {const} */ ([...SHARED, "layout", "chart", "speed"]);
  return names.filter((name) => settings[name] !== "" && settings[name] !== DEFAULTS[name]);
}

/** Formats a setting as in "loss 5%". @param {Settings} settings @param {keyof Settings} name */
export function describe(settings, name) {
  const lacksUnit = ["loss", "churn"].includes(name) && /^[\d.]+$/.test(settings[name]);
  return `${name} ${settings[name]}${lacksUnit ? "%" : ""}`;
}

/** Describes the faults, the latency and the horizon, where they differ from their defaults. @param {Settings} settings */
export function describeConditions(settings) {
  const names = nonDefault(settings).filter((name) => ["loss", "latency", "crash", "churn", "cut", "horizon"].includes(name));
  return names.map((name) => describe(settings, name));
}

/** Returns the value of `until` that applies if it is not set. @param {Settings} settings */
export const defaultUntil = (settings) => (setups(settings).some(isEndless) ? ENDLESS_UNTIL : "");

/** @param {string} name */
export const findPreset = (name) => PRESETS.find((preset) => preset.name === name);

/** Returns the settings of a preset, or the defaults if there is no such preset. @param {string} name @returns {Settings} */
const baseSettings = (name) => ({ ...DEFAULTS, ...findPreset(name)?.settings, preset: name });

/**
 * Applies changes. If they alter a preset's runs, its explanation no longer applies, so the preset is dropped.
 * @param {Settings} settings @param {Partial<Settings>} changes @returns {Settings}
 */
export function withChanges(settings, changes) {
  const changed = { ...settings, ...changes };
  return [...PANES, ...SHARED].every((name) => changed[name] === settings[name]) ? changed : { ...changed, preset: "" };
}

/**
 * Parses a query string. An empty one selects the first preset. The notes list what is ignored, and what a custom run inherits.
 * @param {string} query @returns {{settings: Settings, notes: string[]}}
 */
export function parseQuery(query) {
  const parameters = new URLSearchParams(query);
  /** @type {Partial<Settings>} */
  const given = {};
  const ignored = [];
  for (const [key, value] of parameters) {
    const name = NAMES.find((name) => name === key);
    if (!name) ignored.push(`${key}=${value} (unknown setting)`);
    else if (name in given) ignored.push(`${key}=${value} (given twice)`);
    else if (IS_VALID[name]?.(value) === false) ignored.push(`${key}=${value} (invalid value)`);
    else given[name] = value;
  }
  const preset = parameters.size === 0 ? PRESETS[0].name : (given.preset ?? "");
  const settings = withChanges(baseSettings(preset), given);
  const notes = [];
  if (settings.preset !== preset) {
    const inherited = nonDefault(settings).filter((name) => !(name in given));
    if (!findPreset(preset)) ignored.push(`preset=${preset} (unknown preset)`);
    if (inherited.length > 0) notes.push(`From the preset: ${inherited.map((name) => describe(settings, name)).join(", ")}.`);
  }
  if (ignored.length > 0) notes.push(`Ignored in the URL: ${ignored.join(", ")}.`);
  // The panes are filled from the left.
  return { settings: settings.beside ? settings : { ...settings, beside: settings.third, third: "" }, notes };
}

/** Formats the settings that differ from their preset or from the defaults. @param {Settings} settings */
export function formatQuery(settings) {
  const [base, always] = [baseSettings(settings.preset), settings.preset ? "preset" : "setup"];
  const names = NAMES.filter((name) => name === always || settings[name] !== base[name]);
  return `?${new URLSearchParams(names.map((name) => [name, settings[name]]))}`;
}

/** Returns the protocol of each pane. @param {Settings} settings */
export const setups = (settings) => PANES.filter((pane) => pane === "setup" || settings[pane]).map((pane) => settings[pane]);

/** Returns the URL that streams one pane's run. @param {Settings} settings @param {string} setup */
export function runUrl(settings, setup) {
  const all = { ...settings, until: settings.until || defaultUntil(settings) };
  const shared = SHARED.filter((name) => all[name] !== "").map((name) => [name, all[name]]);
  if (settings.chart === "rates") shared.push(["rates", "true"]);
  return `v1/lab/run?${new URLSearchParams([["setup", setup], ...shared])}`;
}

/** Returns the percentage in a crash such as `root@50%`, or an empty string for any other. @param {string} crash */
export function parseRootCrash(crash) {
  return /^root@([\d.]+)%?$/.exec(crash)?.[1] ?? "";
}

/** Parses a crash such as `20%@5`. Any other yields a share of zero. @param {string} crash */
export function parseCrash(crash) {
  const [, share, after] = /^([\d.]+)%?@(\d+)$/.exec(crash) ?? ["", "0", "5"];
  return { share, after };
}

/** Parses a partition such as `3..8`. @param {string} cut */
export function parseCut(cut) {
  const [, from, to] = /^(\d+)\.\.(\d+)$/.exec(cut) ?? ["", "", ""];
  return { from, to };
}

/** @param {Settings} settings @returns {Faults} */
export function faultTimes({ crash, cut }) {
  const [{ share, after }, { from, to }] = [parseCrash(crash), parseCut(cut)];
  return {
    crash: Number(share) > 0 ? Number(after) * CYCLE : null,
    cut: from === "" ? null : [(Number(from) - 1) * CYCLE, (Number(to) - 1) * CYCLE],
  };
}
