// The ring view and its display of moving slots.

import assert from "node:assert/strict";
import { test } from "node:test";
import { agent, command, demo, freePort, json, machine } from "./bruit.mjs";
import { PHONE, open, assertNoErrors, shot, until, violations } from "./browser.mjs";

/** Waits until `count` members have this ring status. */
function waitForStatus(page, count, standing) {
  const rows = page.locator(`tr[data-standing="${standing}"]`);
  return until(async () => (await rows.count()) === count, `${count} ${standing}`);
}

test("a drain shows planned moves, and a crash shows completed moves", async (t) => {
  const [here, browser, agents] = [machine(), await open(), []];
  t.after(async () => {
    await browser.close();
    await Promise.all(agents.map((one) => one.stop()));
    here.clear();
  });
  for (const name of ["a", "b", "c", "d"]) {
    const join = name === "a" ? [] : ["--join", json(here, "info", "--agent", "a").bound];
    agents.push(await agent(here, name, freePort(), "--ring", "ready", "--tag", "zone=<i>x</i>", ...join));
  }
  const page = await browser.visit(agents[0].page);
  await page.click("nav >> text=Ring");
  await waitForStatus(page, 4, "ready");
  assert.equal(await page.locator(".slots td:nth-child(3)").first().textContent(), "<i>x</i>");
  const slots = json(here, "ring", "ls", "--agent", "a").members[3].slots.toLocaleString("en");
  command(here, "ring", "drain", "d", "--within", "1h", "--agent", "a");
  await waitForStatus(page, 1, "leaving");
  assert.match(await page.textContent("#ring-caption"), new RegExp(`${slots} are about to move`));
  assert.equal(await page.locator(".chord.planned").count(), 3);
  assert.deepEqual(await violations(page), []);
  await shot(page, "ring");
  await agents.pop().stop();
  await waitForStatus(page, 1, "gone");
  assert.match(await page.textContent("#ring-caption"), new RegExp(`moved ${slots}`));
  assertNoErrors(page);
});

test("the demo's ring is shown on a phone", async (t) => {
  const [running, browser] = [await demo("--play", "--ring", "--nodes", "12"), await open()];
  t.after(() => browser.close().then(running.stop));
  const page = await browser.visit(`${running.page}/#ring`, { viewport: PHONE, colorScheme: "dark" });
  await waitForStatus(page, 12, "ready");
  await shot(page, "ring-phone");
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page overflows a phone screen");
  assertNoErrors(page);
});
