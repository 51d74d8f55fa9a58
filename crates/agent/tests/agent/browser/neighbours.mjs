// A cluster in which nobody knows everybody.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { nodes, open, quiet, shot, until } from "./browser.mjs";

let running, browser;
before(async () => {
  running = await demo("--play", "--membership", "partial");
  browser = await open();
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

test("each is alive to its neighbours, and an event goes along their links", async () => {
  const page = await browser.visit(running.page);
  await nodes(page, 24, "alive");
  const labels = () => page.locator("[data-node]").evaluateAll((all) => all.map((one) => one.getAttribute("aria-label")));
  // Five at the most; one more for a moment, when a neighbour was replaced.
  const few = (label) => /alive in ([1-6]) of \1/.test(label);
  await until(async () => (await labels()).every(few), async () => (await labels()).find((label) => !few(label)));
  await page.click("#controls >> text=Send");
  const caption = () => page.locator("#caption").textContent();
  await until(async () => /24 of 24 nodes/.test(await caption()), caption);
  await shot(page, "neighbours");
  // What needs all members is not offered.
  assert.equal(await page.locator("#control-key").isVisible(), false);
  assert.deepEqual(await page.locator("nav a:visible").allTextContents(), ["Cluster", "Charts"]);
  quiet(page);
});
