// Plays a rumor among 10,000 nodes to the end.

import { after, before, test } from "node:test";
import { lab } from "./bruit.mjs";
import { cost, frames, open, assertNoErrors, shot, until } from "./browser.mjs";

const NODES = 10_000;

let running, browser;
before(async () => {
  running = await lab();
  browser = await open({ fullFrameRate: true });
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

test(`${NODES} nodes are played to the end`, async () => {
  const settings = new URLSearchParams({ setup: "rumor:exchange=push-pull,k=3", nodes: String(NODES), speed: "2" });
  const page = await browser.visit(`${running.page}/?${settings}`);
  const counts = () => page.locator(".pane .facts").textContent();
  await until(async () => /susceptible: 0infective: 0/.test(await counts()), counts);
  console.log(cost(await frames(page)));
  await shot(page, "lab-ten-thousand");
  assertNoErrors(page);
});
