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
 * @property {string} chart `states` or `messages`. Empty selects the protocol's chart.
 * @property {string} at The cycle at which playback is paused, or empty while it plays.
 * @property {string} speed In cycles per second.
 */

/** @typedef {{crash: number | null, cut: number[] | null}} Faults The times of the crash and the partition, in microseconds. */

/** The settings that select a protocol, one for each pane. */
export const PANES = /** @type {const} */ (["setup", "beside", "third"]);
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
const DEFAULTS = {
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

/** Parses a query string. An empty one selects the first preset. @param {string} query */
export function parseQuery(query) {
  const given = new URLSearchParams(query);
  const base = baseSettings(given.size === 0 ? PRESETS[0].name : (given.get("preset") ?? ""));
  return withChanges(base, Object.fromEntries(NAMES.map((name) => [name, given.get(name) ?? base[name]])));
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
  const all = { ...settings, until: settings.until || (setups(settings).some(isEndless) ? ENDLESS_UNTIL : "") };
  const shared = SHARED.filter((name) => all[name] !== "").map((name) => [name, all[name]]);
  return `/v1/lab/run?${new URLSearchParams([["setup", setup], ...shared])}`;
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
