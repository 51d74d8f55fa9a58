// Helpers for Chromium. Each page records its console errors.

import assert from "node:assert/strict";
import { copyFileSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { TIMEOUT_MS } from "./bruit.mjs";

/** The directory with the installed npm packages. Screenshots are also written there. */
export const FOLDER = process.env.PAGE;
export const installed = createRequire(join(FOLDER, "package.json"));

const ARGS = [
  "--no-sandbox",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];
/** A warning from the graphics driver about software rendering. The page does not cause it. */
const HARMLESS = /GPU stall/;

/**
 * Returns whether a console message indicates an error in the page. The panel polls the selected node, so a poll can race with a
 * command that kills or pauses that node. The response is then 409, which the panel handles but Chromium still logs.
 */
function isFault(message) {
  const isCrossedPoll = /status of 409/.test(message.text()) && /\/v1\/nodes\/[^/]+$/.test(message.location().url);
  return ["error", "warning"].includes(message.type()) && !HARMLESS.test(message.text()) && !isCrossedPoll;
}

const FRAME_INTERVAL_MS = 150;
/** The bounds of the pause between two polls, which is a quarter of the time waited so far. */
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [50, 400];

export const SCREEN = { width: 1280, height: 800 };
export const PHONE = { width: 360, height: 740 };

/** Runs in the page, and lowers its frame rate. Without a GPU, painting every frame takes most of the tests' processor time. */
function limitFrameRate(interval) {
  const request = window.requestAnimationFrame.bind(window);
  window.requestAnimationFrame = (draw) => setTimeout(() => request(draw), interval);
}

/** Starts the browser. With `fullFrameRate`, pages draw as often as they would for a user. */
export async function open({ fullFrameRate = false } = {}) {
  const browser = await installed("playwright-core").chromium.launch({
    executablePath: "/usr/bin/chromium-headless-shell",
    headless: true,
    args: ARGS,
  });
  /** Opens a page in a new browser context. Its `faults` property collects console errors and uncaught exceptions. */
  async function visit(address, { viewport = SCREEN, colorScheme = "light", scale = 1, prepare = async () => {} } = {}) {
    const deviceScaleFactor = viewport === PHONE ? 2 : scale;
    // The certificates of the tests are self-signed.
    const context = await browser.newContext({ viewport, colorScheme, deviceScaleFactor, ignoreHTTPSErrors: true });
    context.setDefaultTimeout(TIMEOUT_MS);
    if (!fullFrameRate) await context.addInitScript(limitFrameRate, FRAME_INTERVAL_MS);
    const page = await context.newPage();
    const faults = [];
    page.on("console", (message) => isFault(message) && faults.push(`${message.text()} (${message.location().url})`));
    page.on("pageerror", (error) => faults.push(error.stack));
    await prepare(page);
    await page.goto(address);
    return Object.assign(page, { faults });
  }
  /** Closes all pages. An open page renders continuously and would take CPU time from the next test. */
  const closePages = () => Promise.all(browser.contexts().map((context) => context.close()));
  return { visit, closePages, close: () => browser.close() };
}

/** Opens further tabs at once in the browser of `page`, as when a session is restored. All of them count as visible. */
export function openTabs(page, addresses) {
  return Promise.all(
    addresses.map(async (address) => {
      const tab = await page.context().newPage();
      tab.on("pageerror", (error) => page.faults.push(error.stack));
      await tab.goto(address);
      return tab;
    }),
  );
}

/** Waits until this many nodes are drawn with this status. */
export async function nodes(page, count, status) {
  const drawn = page.locator(status ? `[data-node][data-status="${status}"]` : "[data-node]");
  await until(
    async () => (await drawn.count()) === count,
    async () =>
      `${count} ${status ?? "nodes"}, but ${await drawn.count()} are drawn: ${await page.locator("#summary").textContent()}`,
  );
}

/** Polls until the condition holds. On timeout, fails with `missing`, a string or a function that returns one. */
export async function until(condition, missing) {
  const start = Date.now();
  while (!(await condition())) {
    const waited = Date.now() - start;
    if (waited > TIMEOUT_MS) assert.fail(`timed out: ${typeof missing === "function" ? await missing() : missing}`);
    await new Promise((next) => setTimeout(next, Math.min(Math.max(waited / 4, MIN_PAUSE_MS), MAX_PAUSE_MS)));
  }
}

/** Returns the script time of each frame in milliseconds, including stream processing, as measured by the page. */
export function frames(page) {
  return page.evaluate(() => performance.getEntriesByName("script").map(({ duration }) => duration));
}

/** Formats percentiles of the frame times. They are printed, not asserted: a busy machine takes several times as long. */
export function cost(frames) {
  const sorted = [...frames].sort((a, b) => a - b);
  const at = (share) => sorted[Math.floor(sorted.length * share)].toFixed(2);
  return `script of ${sorted.length} frames: median ${at(0.5)} ms, 90 % ${at(0.9)} ms, 99 % ${at(0.99)} ms`;
}

const SERIOUS = ["serious", "critical"];

/** Returns the serious and critical violations that axe-core finds, as strings. */
export async function violations(page) {
  const isLoaded = await page.evaluate(() => "axe" in window);
  if (!isLoaded) await page.evaluate(readFileSync(installed.resolve("axe-core/axe.min.js"), "utf8"));
  // Describing the checks that passed, and copying them out of the page, would take longer than the checks.
  const violations = await page.evaluate(async () => (await axe.run(document, { resultTypes: ["violations"] })).violations);
  return violations
    .filter(({ impact }) => SERIOUS.includes(impact))
    .flatMap(({ id, help, nodes }) => nodes.map(({ target, any }) => `${id} (${help}): ${target} ${any[0]?.message ?? ""}`));
}

/** Screenshots are kept as artefacts of the run. */
export function shot(page, name) {
  return page.screenshot({ path: join(FOLDER, `${name}.png`) });
}

/** Takes a screenshot that the manual shows. With `UPDATE_PAGE` it replaces the manual's picture. */
export async function illustrate(page, name) {
  await shot(page, name);
  if (process.env.UPDATE_PAGE) copyFileSync(join(FOLDER, `${name}.png`), join(process.env.PICTURES, `${name}.png`));
}

/** Asserts that the page has logged no errors or warnings. */
export function assertNoErrors(page) {
  assert.deepEqual(page.faults, [], "unexpected console errors");
}
