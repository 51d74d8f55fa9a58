// A browser opens at most six connections to a server, which all of its tabs share.

import assert from "node:assert/strict";
import { test } from "node:test";
import { command, freePort, json } from "./bruit.mjs";
import { assertNoErrors, openTabs } from "./browser.mjs";
import { fixture, keysOf, press, save, untilEqual, untilText } from "./dashboard.mjs";

const { browser, here, start, startOn } = await fixture();
const port = freePort();
let server = await startOn(port, "a");
const { read, write, url } = keysOf(() => server);

/** Sends an event, and waits until each tab lists it. Only the stream carries it there. */
async function untilStreamed(tabs, name) {
  for (const tab of tabs) await tab.locator('body[data-connection="live"]').waitFor();
  command(here, "event", name, "--agent", "a");
  for (const tab of tabs) await untilText(tab, "#events", new RegExp(name));
}

test("more visible tabs than connections stay live, can save, and follow a restart of the agent", async () => {
  command(here, "wait", "--ready", "--agent", "a");
  await write({ key: "k", value: "old" });
  const first = await browser.visit(url({ key: "k" }));
  const tabs = await openTabs(first, Array(8).fill(`${server.page}/#cluster`));
  assert.deepEqual(await Promise.all(tabs.map((tab) => tab.evaluate(() => document.hidden))), Array(8).fill(false));
  await untilStreamed(tabs, "everywhere");
  await press(first, "Edit");
  await first.fill("textarea", "new");
  await save(first);
  assert.equal((await read("k")).value, "new");
  const peer = await start("b", "--join", json(here, "info", "--agent", "a").bound);
  for (const tab of tabs) await untilText(tab, "#summary", /2 alive/);
  await peer.stop();
  for (const tab of tabs) await untilText(tab, "#summary", /1 dead/);
  assertNoErrors(first);

  await server.stop();
  for (const tab of tabs) await tab.locator("#banner").waitFor();
  server = await startOn(port, "a");
  await untilStreamed(tabs, "restarted");
});

/** Runs in the page. Exposes its newest stream, and disables the timeout after which it replaces a silent one if `isPatient`. */
function exposeStream(isPatient) {
  window.EventSource = class extends EventSource {
    constructor(path) {
      super(path);
      window.stream = this;
    }
  };
  const start = window.setTimeout;
  if (isPatient) window.setTimeout = (run, ms) => (ms >= 10_000 ? 0 : start(run, ms));
}

for (const [name, isPatient, end] of [
  ["is closed, without waiting for a timeout", true, (tab) => tab.close({ runBeforeUnload: true })],
  ["hangs", false, (tab) => tab.evaluate(() => (window.stream.close(), (window.EventSource = class extends EventTarget { close() {} })))],
]) {
  test(`another tab opens the stream when the tab that has it ${name}`, async () => {
    const prepare = (page) => page.context().addInitScript(exposeStream, isPatient);
    const first = await browser.visit(`${server.page}/#cluster`, { prepare });
    const tabs = [first, ...(await openTabs(first, [first.url(), first.url()]))];
    await untilStreamed(tabs, `before-${isPatient}`);
    const holds = () => Promise.all(tabs.map((tab) => tab.evaluate(() => window.stream.readyState !== EventSource.CLOSED)));
    await untilEqual(async () => (await holds()).filter(Boolean).length, 1);
    await end(...tabs.splice((await holds()).indexOf(true), 1));
    await untilStreamed(tabs, `after-${isPatient}`);
  });
}
