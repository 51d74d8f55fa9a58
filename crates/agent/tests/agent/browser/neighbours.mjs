// A cluster with partial membership.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { nodes, open, assertNoErrors, shot, until } from "./browser.mjs";

let running, browser;
before(async () => {
  running = await demo("--play", "--membership", "partial");
  browser = await open();
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

test("each node is alive in its neighbours' views, and an event follows their links", async () => {
  const page = await browser.visit(running.page);
  await nodes(page, 24, "alive");
  const labels = () => page.locator("[data-node]").evaluateAll((all) => all.map((one) => one.getAttribute("aria-label")));
  // The active view holds at most five nodes, or briefly six while a neighbour is replaced.
  const few = (label) => /alive in ([1-6]) of \1/.test(label);
  await until(async () => (await labels()).every(few), async () => (await labels()).find((label) => !few(label)));
  await page.click("#controls >> text=Send");
  const caption = () => page.locator("#caption").textContent();
  await until(async () => /24 of 24 nodes/.test(await caption()), caption);
  await shot(page, "neighbours");
  await page.hover("#controls >> text=Restart");
  assert.match(await page.textContent(".faults .command"), /^bruit agent .* --membership partial$/);
  // Features that need full membership are hidden.
  assert.equal(await page.locator("#control-key").isVisible(), false);
  assert.deepEqual(await page.locator("nav a:visible").allTextContents(), ["Cluster", "Charts"]);
  assertNoErrors(page);
});
