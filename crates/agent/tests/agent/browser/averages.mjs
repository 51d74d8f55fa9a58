// The averages overlay: each node's gauge, its estimate of the average, and the true average in the centre.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { agent, demo, freePort, machine } from "./bruit.mjs";
import { nodes, open, PHONE, assertNoErrors, shot, until } from "./browser.mjs";

let browser;
before(async () => (browser = await open()));
after(() => browser?.close());

/** Returns the value and the average drawn at each node that has a gauge. */
const drawn = (page) =>
  page.locator(".numbers > g").evaluateAll((all) => {
    const texts = all.map(({ children: [own, average] }) => ({ own: own.textContent, average: average.textContent }));
    return texts.filter(({ own }) => own);
  });
const middle = (page) => page.locator("#average").innerText();

/** Waits until `count` nodes show the true average of their values and the page reports convergence. */
async function agreed(page, count) {
  const right = async () => {
    const [all, caption] = [await drawn(page), await middle(page)];
    const truth = all.reduce((sum, { own }) => sum + Number(own), 0) / all.length;
    const shown = String(Number(truth.toPrecision(3)));
    const lines = ["average load", shown, `${count} of ${count} converged`];
    return all.length === count && all.every(({ average }) => average === shown) && caption.split(/\n+/).join() === lines.join();
  };
  await until(right, async () => `${await middle(page)}: ${JSON.stringify(await drawn(page))}`);
}

test("24 nodes converge on the average load, and again after a node is killed", async () => {
  const running = await demo("--play");
  try {
    const page = await browser.visit(running.page);
    await nodes(page, 24, "alive");
    assert.deepEqual(await drawn(page), []);
    await page.click("#layers >> text=Average");
    await agreed(page, 24);
    assert.match(await page.locator("[data-node]").first().getAttribute("aria-label"), /; value \d+, cluster average [\d.]+$/);
    await shot(page, "average-light");
    for (const [name, options] of [
      ["average-dark", { colorScheme: "dark" }],
      ["average-phone", { viewport: PHONE }],
    ]) {
      const other = await browser.visit(running.page, options);
      await other.click("#layers >> text=Average");
      await agreed(other, 24);
      await shot(other, name);
      assertNoErrors(other);
      await other.context().close();
    }
    await page.click('[data-node="n7"] .hit');
    const facts = () => page.locator("#panel > .facts").textContent();
    await until(async () => /load\d+, cluster average [\d.]+/.test(await facts()), facts);
    await page.click("#panel >> text=Kill");
    await agreed(page, 23);
    assertNoErrors(page);
  } finally {
    await running.stop();
  }
});

/** Runs in the page before its own script. Lets the test inject `kept` events in place of the server. */
function interceptKept() {
  const Real = window.EventSource;
  window.EventSource = class extends Real {
    addEventListener(kind, listener) {
      if (kind === "kept")
        window.inject = (kept) =>
          listener({ data: JSON.stringify({ at_ms: Date.now(), kept }), lastEventId: "" });
      else super.addEventListener(kind, listener);
    }
  };
}

test("an agent's page shows the local value as escaped text, and hides the overlay without a standing query", async () => {
  const here = machine();
  const one = await agent(here, "a", freePort());
  try {
    const page = await browser.visit(`${one.page}/#cluster`, { prepare: (page) => page.addInitScript(interceptKept) });
    await nodes(page, 1, "alive");
    assert.equal(await page.locator("#average").isVisible(), false);
    const inject = (kept) => page.evaluate((kept) => window.inject(kept), kept);
    await inject([{ number: "<b>load</b>", group: "zone=<i>", nodes: { a: { own: 1234.5, average: null } } }]);
    await until(async () => (await middle(page)).startsWith("average <b>load</b> of zone=<i>"), () => middle(page));
    assert.deepEqual(await drawn(page), [{ own: "1.23K", average: "" }]);
    await inject([]);
    await until(async () => !(await page.locator("#average").isVisible()), () => middle(page));
    assert.deepEqual(await drawn(page), []);
    assertNoErrors(page);
  } finally {
    await one.stop();
    here.clear();
  }
});
