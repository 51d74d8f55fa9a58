// The forms for the protocols, the cluster and the display. Each change applies immediately.

import { byId, h, say } from "../page/dom.js";
import { selectProtocol, selectTopology, setCrash, setParameter } from "./edits.js";
import { Form } from "./form.js";
import { hasTopology, nodeCounts } from "./limits.js";
import { formatSetup, parseSetup, PROTOCOL_OPTIONS, protocolOf } from "./protocols.js";
import { defaultUntil, PANES, parseCrash, parseCut, parseRootCrash, setups } from "./settings.js";

/** @import {Edit} from "./edits.js" */
/** @import {Field} from "./form.js" */
/** @import {PaneName, Settings} from "./settings.js" */

/** @typedef {(edit: Edit) => void} Change */

const LATENCIES = ["1ms", "50ms", "20ms..80ms", "300ms..500ms", "exponential:1ms+50ms", "log-normal:1ms+50ms", "regions"];
const MODELS = ["ring", "grid", "small-world", "scale-free"];
/** The length of a partition of which only one end has been entered. */
const PARTITION_CYCLES = 5;
const CYCLE_INPUT = { type: "number", min: 1, max: 1000 };

export class Controls {
  #change;
  #onFile;
  #protocols = PANES.map(() => new Form());
  #basics = new Form();
  #cluster = new Form();
  #display = new Form();
  #second = h("button", { type: "button", id: "beside" });
  #third = h("button", { type: "button", id: "third" });

  /** @param {Change} change @param {(file: File) => void} onFile Called when the user chooses an edge list. */
  constructor(change, onFile) {
    this.#onFile = onFile;
    this.#change = change;
    const protocols = this.#protocols.map((form) => form.element);
    byId("controls").append(...protocols, this.#second, this.#third, this.#cluster.element, this.#display.element);
    byId("basics").append(this.#basics.element);
    byId("more").addEventListener("click", () => {
      const isHidden = byId("controls").toggleAttribute("hidden");
      byId("more").setAttribute("aria-expanded", String(!isHidden));
    });
  }

  /** @param {Settings} settings */
  show(settings) {
    const [change, { setup, beside, third }] = [this.#change, settings];
    const headings = third ? ["Left", "Middle", "Right"] : beside ? ["Left", "Right"] : ["Protocol"];
    PANES.forEach((pane, i) => {
      const isShown = i === 0 || settings[pane] !== "";
      this.#protocols[i].element.hidden = !isShown;
      if (isShown)
        this.#protocols[i].show(`${headings[i]}: ${parseSetup(settings[pane]).name}`, protocolFields(pane, settings, change));
    });
    say(this.#second, beside ? "Stop comparing" : "Compare with another");
    this.#second.onclick = () => change({ changes: { beside: beside ? "" : variantOf(setup), third: "" } });
    say(this.#third, third ? "Remove the third" : "Add a third");
    this.#third.onclick = () => change({ changes: { third: third ? "" : beside } });
    this.#third.hidden = !beside && !third;
    const isScripted = setups(settings).some((setup) => protocolOf(setup).scenario);
    const hasFaults = settings.crash || settings.cut || settings.until || parseFloat(settings.churn) > 0;
    const faults = isScripted && !hasFaults ? [] : faultFields(settings, change);
    this.#basics.show("Size and loss", basicFields(settings, change));
    this.#cluster.show("Cluster and faults", [
      ...topologyFields(settings, change, this.#onFile),
      { ...bound("seed", settings, change), label: "Seed", input: { type: "number", min: 0, max: Number.MAX_SAFE_INTEGER } },
      { ...bound("latency", settings, change), label: "Latency", options: LATENCIES, size: "wide" },
      ...faults,
      { ...bound("horizon", settings, change), label: "Stop at cycle (horizon)", input: CYCLE_INPUT, size: "full" },
    ]);
    this.#display.show("Display", displayFields(settings, change));
  }
}

/** Returns the setup to compare with at first: for a rumor, one with another exchange. @param {string} setup */
function variantOf(setup) {
  const { name, values } = parseSetup(setup);
  if (name === "rumor") values.set("exchange", values.get("exchange") === "push-pull" ? "push" : "push-pull");
  return formatSetup(name, values);
}

/** @param {PaneName} pane @param {Settings} settings @param {Change} change @returns {Field[]} */
function protocolFields(pane, settings, change) {
  const { name, values } = parseSetup(settings[pane]);
  const select = (/** @type {string} */ protocol) => change(selectProtocol(settings, pane, protocol));
  const parameters = protocolOf(name).parameters.filter(({ when }) => !when || when(values));
  // A URL can set parameters that the form does not offer.
  const unlisted = [...values].filter(([key]) => parameters.every((parameter) => parameter.key !== key));
  return [
    { id: `${pane}-protocol`, label: "Protocol", value: name, options: PROTOCOL_OPTIONS, size: "wide", apply: select },
    ...parameters.map(({ key, label, initial, options, min = 1, max, wide }) => ({
      id: `${pane}-${key}`,
      label,
      value: values.get(key) ?? initial,
      options,
      input: { type: "number", min, max },
      size: wide ? /** @type {const} */ ("wide") : undefined,
      apply: (/** @type {string} */ value) => change(setParameter(settings, pane, { key, value })),
    })),
    ...unlisted.map(([key, value = ""]) => ({
      id: `${pane}-other-${key}`,
      label: key,
      value,
      input: { type: "text" },
      size: /** @type {const} */ ("half"),
      apply: (/** @type {string} */ value) => change(setParameter(settings, pane, { key, value })),
    })),
  ];
}

/**
 * Returns the part of a field that reads and writes one setting.
 * @param {keyof Settings} id
 * @param {Settings} settings
 * @param {Change} change
 */
const bound = (id, settings, change) => ({
  id,
  value: settings[id],
  apply: (/** @type {string} */ value) => change({ changes: { [id]: value } }),
});

/**
 * @param {string} id
 * @param {string} label
 * @param {string} value
 * @param {number} max
 * @param {Field["apply"]} apply
 * @returns {Field}
 */
function slider(id, label, value, max, apply) {
  const percentage = value.replace("%", "");
  return {
    id,
    label: `${label} ${percentage}%`,
    value: percentage,
    input: { type: "range", min: 0, max, step: 1 },
    size: "full",
    apply,
  };
}

/** @param {Settings} settings @param {Change} change @param {(file: File) => void} onFile @returns {Field[]} */
function topologyFields(settings, change, onFile) {
  if (!settings.topology && !setups(settings).every((setup) => protocolOf(setup).onGraph)) return [];
  const apply = (/** @type {string} */ topology) => change(selectTopology(settings, topology));
  const isPerPane = setups(settings).some((setup) => parseSetup(setup).values.has("topology"));
  const value = isPerPane ? "set for each pane" : settings.topology;
  /** @type {Field} */
  const list = {
    id: "topology",
    label: "Topology",
    value,
    options: [["", "complete"], ...MODELS, ["file", "from a file"]],
    size: "full",
    apply,
  };
  /** @type {Field} */
  const file = {
    id: "topology-file",
    label: "Edge list, with two nodes per line",
    value: "",
    input: { type: "file" },
    size: "full",
    apply: (_, { files }) => files?.[0] && onFile(files[0]),
  };
  return settings.topology === "file" ? [list, file] : [list];
}

/** @param {Settings} settings @param {Change} change @returns {Field[]} */
function basicFields(settings, change) {
  /** @type {Field} */
  const nodes = { ...bound("nodes", settings, change), label: "Nodes", options: nodeCounts(settings) };
  return [
    ...(settings.topology === "file" ? [] : [nodes]),
    slider("loss", "Loss", settings.loss, 90, (value) => change({ changes: { loss: `${value}%` } })),
  ];
}

/** @param {Settings} settings @param {Change} change @returns {Field[]} */
function faultFields(settings, change) {
  const [{ share, after }, { from, to }, root] = [
    parseCrash(settings.crash),
    parseCut(settings.cut),
    parseRootCrash(settings.crash),
  ];
  const valueOf = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (byId(id)).value;
  const applyCrash = () => {
    const share = valueOf("crash-share");
    if (Number(share) > 0) change(setCrash(settings, `${share}%@${valueOf("crash-after") || after}`));
    else if (!root && settings.crash) change({ changes: { crash: "" } });
  };
  const applyCut = () => {
    const [from, to] = [valueOf("cut-from"), valueOf("cut-to")];
    if (from && to && Number(from) >= Number(to)) {
      const end = Number(from) + PARTITION_CYCLES;
      change({ changes: { cut: `${from}..${end}` }, notes: [`The partition now heals after it begins, at cycle ${end}.`] });
    } else if (from && to) change({ changes: { cut: `${from}..${to}` } });
    else if (settings.cut) change({ changes: { cut: "" } });
    else if (from) change({ changes: { cut: `${from}..${Number(from) + PARTITION_CYCLES}` } });
    else if (to) change({ changes: { cut: `${Math.max(1, Number(to) - PARTITION_CYCLES)}..${to}` } });
  };
  /** @type {Field} */
  const rootCrash = {
    id: "crash-root",
    label: "Sender crashes after",
    value: root,
    options: [
      ["", "never"],
      ["10", "10% of its sends"],
      ["25", "25% of its sends"],
      ["50", "50% of its sends"],
      ["75", "75% of its sends"],
    ],
    size: "full",
    apply: (value) => change(setCrash(settings, value && `root@${value}%`)),
  };
  const churn = slider("churn", "Churn per cycle", settings.churn, 10, (value) => change({ changes: { churn: `${value}%` } }));
  return [
    ...(hasTopology(settings) && !parseFloat(settings.churn) ? [] : [churn]),
    { ...slider("crash-share", "Crash", share, 90, applyCrash), size: "wide" },
    { id: "crash-after", label: "after cycle", value: after, input: { ...CYCLE_INPUT, min: 0 }, apply: applyCrash },
    ...(root || setups(settings).every((setup) => protocolOf(setup).view !== "average") ? [rootCrash] : []),
    { id: "cut-from", label: "Partition at cycle", value: from, input: CYCLE_INPUT, size: "half", apply: applyCut },
    { id: "cut-to", label: "Heal at cycle", value: to, input: { ...CYCLE_INPUT, min: 2 }, size: "half", apply: applyCut },
    {
      ...bound("until", settings, change),
      label: "Keep running until cycle",
      input: { ...CYCLE_INPUT, placeholder: defaultUntil(settings) },
      size: "full",
    },
  ];
}

/** @param {Settings} settings @param {Change} change @returns {Field[]} */
function displayFields(settings, change) {
  return [
    {
      ...bound("layout", settings, change),
      label: "Layout",
      options: [
        ["", "default"],
        ["infection", "by infection"],
      ],
      size: "half",
    },
    {
      ...bound("chart", settings, change),
      label: "Chart",
      options: [["", "default"], "states", "messages", ["rates", "update rates"]],
      size: "half",
    },
  ];
}
