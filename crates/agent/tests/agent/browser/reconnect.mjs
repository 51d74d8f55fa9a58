// When the server restarts, the page shows a banner, keeps the last state, and reconnects.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { agent, command, freePort, machine } from "./bruit.mjs";
import { nodes, open, until } from "./browser.mjs";

let here, browser;
before(async () => {
  here = machine();
  browser = await open();
});
after(async () => {
  await browser?.close();
  here?.clear();
});

test("the page reconnects to a restarted agent", async () => {
  const port = freePort();
  const first = await agent(here, "a", port);
  const page = await browser.visit(`${first.page}/#cluster`);
  await nodes(page, 1, "alive");
  await first.stop();
  const banner = page.locator("#banner");
  await until(() => banner.isVisible(), "a banner");
  assert.match(await banner.textContent(), /is not responding.+its state as of \d\d:\d\d:\d\d/);
  await nodes(page, 1);
  const second = await agent(here, "a", port);
  try {
    await until(
      async () => !(await banner.isVisible()),
      () => banner.textContent(),
    );
    await page.evaluate(() =>
      fetch("/v1/events", {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ name: "again" }),
      }),
    );
    await until(async () => /again/.test(await page.locator("#events").textContent()), "the event from the new agent");
    assert.deepEqual(others(page), [], "console errors other than the lost connection");
  } finally {
    await second.stop();
  }
});

test("events published before the page reconnects are shown", async () => {
  const port = freePort();
  const first = await agent(here, "a", port);
  const page = await browser.visit(`${first.page}/#cluster`);
  await nodes(page, 1, "alive");
  await first.stop();
  await until(() => page.locator("#banner").isVisible(), "a banner");
  const second = await agent(here, "a", port);
  try {
    command(here, "event", "early", "--agent", "a");
    await until(async () => /early/.test(await page.locator("#events").textContent()), "the early event");
  } finally {
    await second.stop();
  }
});

test("a delayed response from a stopped agent does not hide the banner", async () => {
  const port = freePort();
  const first = await agent(here, "a", port);
  let asked = 0;
  const [answered, ended] = [gate(), gate()];
  /** Delays the response to the second request, which the page sends when its stream opens. */
  const prepare = (page) =>
    page.route("**/v1/picture", async (route) => {
      asked += 1;
      if (asked !== 2) return route.continue();
      const response = await route.fetch();
      answered.open();
      await ended.opened;
      await route.fulfill({ response });
    });
  const page = await browser.visit(`${first.page}/#cluster`, { prepare });
  await answered.opened;
  await first.stop();
  const banner = page.locator("#banner");
  await until(() => banner.isVisible(), "a banner");
  const arrived = page.waitForResponse("**/v1/picture");
  ended.open();
  await (await arrived).finished();
  await page.evaluate(() => new Promise((shown) => requestAnimationFrame(() => requestAnimationFrame(shown))));
  assert.ok(await banner.isVisible());
});

/** Returns a promise and the function that resolves it. */
function gate() {
  let open = () => {};
  const opened = new Promise((done) => (open = done));
  return { opened, open };
}

/** Returns the console errors other than those about the lost connection. */
function others({ faults }) {
  const lost = /ERR_CONNECTION_REFUSED|ERR_INCOMPLETE_CHUNKED|ERR_EMPTY_RESPONSE|ERR_CONNECTION_RESET/;
  return faults.filter((fault) => !lost.test(fault));
}
