// Starts the page. The URL determines what is run and shown, and every change is written back to it.

import { byId, h, say, set } from "../page/dom.js";
import { Meter } from "../page/meter.js";
import { startTheme } from "../page/theme.js";
import { Controls } from "./controls.js";
import { ineffectiveSettings } from "./edits.js";
import { Pane } from "./pane.js";
import { Playhead } from "./playhead.js";
import { PRESETS } from "./presets.js";
import { drawRates } from "./rates.js";
import { describeConditions, faultTimes, findPreset, formatQuery, parseQuery, runUrl, setups, withChanges } from "./settings.js";
import { CYCLE } from "./snapshot.js";
import { EdgeFile } from "./topology.js";
import { Transport } from "./transport.js";

/** @import {Settings} from "./settings.js" */

const meter = new Meter();
const playhead = new Playhead();
/** Whether an animation frame has been requested. A page on which nothing moves or loads requests none. */
let isFrameRequested = false;
let { settings } = parseQuery(location.search);
/** @type {Pane[]} */
const panes = [];
const transport = new Transport(playhead, () => {
  save({ at: playhead.playing ? "" : String(Math.round(playhead.at) / CYCLE), speed: String(playhead.speed) });
});
const edgeFile = new EdgeFile();
const controls = new Controls(
  ({ changes, notes = [] }) => {
    // A new history entry lets the user undo a change that had side effects.
    if (notes.length > 0) history.pushState(null, "", location.href);
    save(changes);
    showSettings(notes);
  },
  (file) => edgeFile.read(file).then(() => showSettings([])),
);
const presetLinks = PRESETS.map(({ name, title }) => h("a", { href: `?preset=${name}`, click: followLink }, title));

/** @param {Partial<Settings>} changes */
function save(changes) {
  settings = withChanges(settings, changes);
  history.replaceState(null, "", formatQuery(settings));
  requestFrame();
}

/** Opens a preset without reloading the page, which keeps the keyboard focus. @param {MouseEvent} event */
function followLink(event) {
  if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  history.pushState(null, "", /** @type {HTMLAnchorElement} */ (event.currentTarget).href);
  openLocation(settings.preset ? [] : ["The preset has replaced all your settings. Go back in the browser to restore them."]);
}

/** Shows the settings and the playback position of the current URL. @param {string[]} notes */
function openLocation(notes) {
  const parsed = parseQuery(location.search);
  settings = parsed.settings;
  playhead.speed = Number(settings.speed);
  playhead.seek(Number(settings.at) * CYCLE);
  playhead.playing = settings.at === "";
  showSettings([...notes, ...parsed.notes]);
}

/**
 * Updates the explanation and the controls, and starts the runs that have changed.
 * @param {string[]} notes The side effects of the latest change.
 */
function showSettings(notes) {
  say(byId("notice"), [...notes, ...ineffectiveSettings(settings)].join(" "));
  const preset = findPreset(settings.preset);
  presetLinks.forEach((link, i) => set(link, "aria-current", PRESETS[i] === preset && "page"));
  // On a phone, the presets are one row that scrolls.
  if (preset) byId("presets").scrollLeft = presetLinks[PRESETS.indexOf(preset)].offsetLeft - innerWidth / 3;
  say(byId("explanation"), preset?.explanation ?? "Custom settings. Choose a preset above for a run with an explanation.");
  document.title = preset ? `${preset.title} · bruit lab` : "bruit lab";
  controls.show(settings);
  const wanted = setups(settings);
  while (panes.length > wanted.length) panes.pop()?.close();
  while (panes.length < wanted.length) panes.push(new Pane(transport, meter, requestFrame));
  byId("panes").append(...panes.map((pane) => pane.element).filter((element) => !element.isConnected));
  wanted.forEach((setup, i) => panes[i].show(setup, runUrl(settings, setup), settings.topology === "file" ? edgeFile : null));
  requestFrame();
}

function requestFrame() {
  if (!isFrameRequested) requestAnimationFrame(draw);
  isFrameRequested = true;
}

/** @param {number} frame The timestamp of the animation frame. */
function draw(frame) {
  isFrameRequested = false;
  meter.spend(() => {
    const traces = panes.flatMap(({ trace }) => trace ?? []);
    const end = Math.max(0, ...traces.map((trace) => trace.end));
    // The panes share one clock, so it waits for the runs that are still loading.
    const loading = panes.filter(({ trace, error }) => !trace?.outcome && !error);
    playhead.tick(frame, Math.min(end, ...loading.map(({ trace }) => trace?.end ?? 0)));
    const messages = Math.max(0, ...traces.flatMap(({ cycles }) => cycles.map((cycle) => cycle.messages)));
    drawRates(byId("rates"), setups(settings).map((setup, i) => ({ setup, rates: panes[i].trace?.rates ?? [] })));
    for (const pane of panes) pane.draw(playhead.at, { end, messages }, settings);
    // A message counts as delivered one microsecond after its arrival.
    transport.draw(end, panes[0].trace?.deliveries.map(({ at }) => at + 1) ?? [], faultTimes(settings));
    showStatus(loading.length > 0);
    if (loading.length > 0 || (playhead.playing && playhead.at < end)) requestFrame();
  });
  meter.frame();
}

/** @param {boolean} isLoading */
function showStatus(isLoading) {
  const errors = new Set(panes.map(({ error }) => error).filter(Boolean));
  const isUnknown = settings.preset !== "" && !findPreset(settings.preset);
  const problems = [...(isUnknown ? [`unknown preset "${settings.preset}": choose one from the list`] : []), ...errors];
  set(byId("banner"), "hidden", problems.length === 0);
  say(byId("banner"), problems.join("; "));
  const nodes = settings.topology === "file" ? (panes[0].trace?.nodes ?? 0) : settings.nodes;
  const summary = [`${nodes} nodes`, `seed ${settings.seed || 1}`, ...describeConditions(settings)];
  if (isLoading) summary.push("running");
  say(byId("summary"), errors.size > 0 ? "not run" : summary.join(", "));
}

function invalidate() {
  for (const pane of panes) pane.invalidate();
  requestFrame();
}

// `bruit demo` serves this page below its own.
byId("demo").hidden = !location.pathname.endsWith("/lab/");
byId("presets").append(...presetLinks);
window.addEventListener("popstate", () => openLocation([]));
window.addEventListener("resize", invalidate);
// The timeline and the speed are not updated while they have the focus.
window.addEventListener("focusout", requestFrame);
startTheme(invalidate);
openLocation([]);
