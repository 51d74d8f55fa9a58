// Helpers for the tests of the operator's views.

import assert from "node:assert/strict";
import { after, afterEach } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { open, until, violations } from "./browser.mjs";
import { agent, freePort, machine } from "./bruit.mjs";

/** Text that runs a script if a page inserts it as markup. */
export const MARKUP = "<img src=x onerror=alert(1)>";
/** An upper bound for a page with one table of 50 rows and a details pane. */
export const MAX_ELEMENTS = 2_500;

/** Opens a browser and a runtime directory for the tests of a file. They and the agents are closed after the last test. */
export async function fixture() {
  const [browser, here, agents] = [await open(), machine(), []];
  afterEach(() => browser.closePages());
  after(async () => {
    await browser.close();
    await Promise.all(agents.map(({ stop }) => stop()));
    here.clear();
  });
  async function startOn(port, name, ...args) {
    agents.push(await agent(here, name, port, ...args));
    return agents.at(-1);
  }
  return { browser, here, startOn, start: (name, ...args) => startOn(freePort(), name, ...args) };
}

/** Returns functions for the keys of the agent that `server` returns, which may be started later. */
export function keysOf(server) {
  return {
    async write(...changes) {
      const response = await fetch(`${server().page}/v1/kv`, { method: "POST", body: JSON.stringify({ changes }) });
      assert.equal(response.status, 200, await response.text());
    },
    /** Returns the entry of a key, or undefined. */
    async read(key) {
      const { keys } = await (await fetch(`${server().page}/v1/kv?${new URLSearchParams({ prefix: key, limit: 1 })}`)).json();
      return keys.find((entry) => entry.key === key);
    },
    url: (params, at = server()) => `${at.page}/#kv?${new URLSearchParams(params)}`,
  };
}

export function press(page, name) {
  return page.getByRole("button", { name, exact: true }).click();
}

/** Saves the open form, and waits until it has closed. */
export async function save(page, button = "Save") {
  await press(page, button);
  await page.locator(".editor").waitFor({ state: "hidden" });
}

/** Waits until `read` returns `expected`. */
export function untilEqual(read, expected) {
  return until(
    async () => isDeepStrictEqual(await read(), expected),
    async () => `expected ${JSON.stringify(expected)}, found ${JSON.stringify(await read())}`,
  );
}

/** Waits until the visible text of an element matches. */
export function untilText(page, selector, pattern) {
  const text = () => page.locator(selector).innerText();
  return until(
    async () => pattern.test(await text()),
    async () => `expected ${pattern} in ${selector}, found: ${await text()}`,
  );
}

/** Returns the name or key of each row of the visible table. */
export function rowIds(page) {
  return page.locator(".split:not([hidden]) .rows tbody tr").evaluateAll((rows) => rows.map((row) => row.dataset.id));
}

export function untilRows(page, expected) {
  return untilEqual(() => rowIds(page), expected);
}

export function focusedText(page) {
  return page.evaluate(() => document.activeElement.getAttribute("aria-label") ?? document.activeElement.textContent);
}

/** Presses Tab until the element with this label or text has the focus. */
export async function tabTo(page, text) {
  for (let presses = 0; (await focusedText(page)) !== text; presses++) {
    assert.ok(presses < 100, `Tab does not reach "${text}"`);
    await page.keyboard.press("Tab");
  }
}

export function elementCount(page) {
  return page.evaluate(() => document.querySelectorAll("*").length);
}

/** Asserts that the page is accessible in both themes, and that it fits a phone. */
export async function assertPresentable(page) {
  const size = page.viewportSize();
  assert.deepEqual(await violations(page), []);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 800 });
  await page.evaluate(() => Promise.allSettled(document.getAnimations().map(({ finished }) => finished)));
  assert.deepEqual(await violations(page), []);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page overflows a phone");
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize(size);
}
