// Chromium, and pages that remember what went wrong in them.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { TIMEOUT_MS } from "./bruit.mjs";

/** Where everything is installed, and where screenshots go. */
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
/** The driver's remark about software rendering, no fault of the page. */
const HARMLESS = /GPU stall/;

/**
 * Whether a console message shows a fault of the page. The panel polls the selected node, so a poll can cross with a command that
 * kills or pauses that node. The answer is then 409, which the panel handles and Chromium logs all the same.
 */
function isFault(said) {
  const isCrossedPoll = /status of 409/.test(said.text()) && /\/v1\/nodes\/[^/]+$/.test(said.location().url);
  return ["error", "warning"].includes(said.type()) && !HARMLESS.test(said.text()) && !isCrossedPoll;
}

export const SCREEN = { width: 1280, height: 800 };
export const PHONE = { width: 360, height: 740 };

export async function open() {
  const browser = await installed("playwright-core").chromium.launch({
    executablePath: "/usr/bin/chromium-headless-shell",
    headless: true,
    args: ARGS,
  });
  /** A page of its own; `faults` is what its console says. */
  async function visit(address, { viewport = SCREEN, colorScheme = "light", prepare = async () => {} } = {}) {
    const context = await browser.newContext({ viewport, colorScheme, deviceScaleFactor: viewport === PHONE ? 2 : 1 });
    context.setDefaultTimeout(TIMEOUT_MS);
    const page = await context.newPage();
    const faults = [];
    page.on("console", (said) => isFault(said) && faults.push(`${said.text()} (${said.location().url})`));
    page.on("pageerror", (error) => faults.push(error.stack));
    await prepare(page);
    await page.goto(address);
    return Object.assign(page, { faults });
  }
  /** An open page draws all the time, and takes the processor from the next check. */
  const closePages = () => Promise.all(browser.contexts().map((context) => context.close()));
  return { visit, closePages, close: () => browser.close() };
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

/** Asks until it is so; says what was missing if it never is. */
export async function until(so, missing) {
  const end = Date.now() + TIMEOUT_MS;
  while (!(await so())) {
    assert.ok(Date.now() < end, `not within ${TIMEOUT_MS} ms: ${typeof missing === "function" ? await missing() : missing}`);
    await new Promise((next) => setTimeout(next, 50));
  }
}

/** Milliseconds of script that each frame took, the reading of the stream included, as the page measures itself. */
export function frames(page) {
  return page.evaluate(() => performance.getEntriesByName("script").map(({ duration }) => duration));
}

/** The same in a line to print. It fails no test: a busy machine takes several times as long. */
export function cost(frames) {
  const sorted = [...frames].sort((a, b) => a - b);
  const at = (share) => sorted[Math.floor(sorted.length * share)].toFixed(2);
  return `script of ${sorted.length} frames: median ${at(0.5)} ms, 90 % ${at(0.9)} ms, 99 % ${at(0.99)} ms`;
}

const SERIOUS = ["serious", "critical"];

/** What axe-core finds serious, in words. */
export async function violations(page) {
  await page.evaluate(installed("axe-core").source);
  const { violations } = await page.evaluate(() => axe.run(document));
  return violations
    .filter(({ impact }) => SERIOUS.includes(impact))
    .flatMap(({ id, help, nodes }) => nodes.map(({ target, any }) => `${id} (${help}): ${target} ${any[0]?.message ?? ""}`));
}

/** Screenshots are kept as artefacts of the run. */
export function shot(page, name) {
  return page.screenshot({ path: join(FOLDER, `${name}.png`) });
}

/** Nothing was said on the console. */
export function quiet(page) {
  assert.deepEqual(page.faults, [], "the console is quiet");
}
