// The cluster view reflects the state of the demo cluster.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { nodes, open, PHONE, assertNoErrors, shot, until } from "./browser.mjs";

let running, browser, page;
before(async () => {
  running = await demo("--play");
  browser = await open();
  page = await browser.visit(running.page);
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

const label = (name) => page.locator(`[data-node="${name}"]`).getAttribute("aria-label");
const closed = () => until(async () => !(await page.locator("#panel").isVisible()), "the panel closes");
const names = () => page.locator("[data-node]").evaluateAll((all) => all.map((one) => one.dataset.node));

test("24 nodes are drawn, each alive in the views of all others", async () => {
  await nodes(page, 24, "alive");
  await until(async () => /alive in 23 of 23 views/.test(await label((await names())[0])), "alive in 23 of 23 views");
  const summary = () => page.locator("#summary").textContent();
  await until(async () => /24 nodes · 24 alive/.test(await summary()), summary);
});

test("an event sent from the page shows its dissemination tree", async () => {
  await page.fill("#control-event", "deploy");
  assert.match(await page.locator("#controls").textContent(), /bruit event deploy v2 --agent /);
  await page.click("#controls >> text=Send");
  await until(
    async () => /24 of 24 nodes/.test(await page.locator("#caption").textContent()),
    () => page.locator("#caption").textContent(),
  );
  const labels = () => page.locator("[data-node]").evaluateAll((all) => all.map((one) => one.getAttribute("aria-label")));
  const receivers = async () => (await labels()).filter((one) => /received the event from .+, hop \d+/.test(one)).length;
  await until(
    async () => (await receivers()) === 23,
    async () => `expected 23 receivers, found ${await receivers()}`,
  );
  assert.equal((await labels()).filter((one) => one.includes("origin of the event")).length, 1);
});

test("a node killed from the page becomes dead in all views, and the earlier event is no longer drawn", async () => {
  const victim = (await names())[12];
  await page.click(`[data-node="${victim}"] .hit`);
  await page.click("#panel >> text=Kill");
  await page.locator(`[data-node="${victim}"][data-status="dead"]`).waitFor();
  assert.equal(await page.textContent("#caption"), "");
  await until(
    async () => /dead in 23 of 23 views/.test(await label(victim)),
    () => label(victim),
  );
  await page.keyboard.press("Escape");
  await closed();
});

test("a suspect is drawn as one", async () => {
  // A real suspicion may end between two frames, so this one is added to the snapshot.
  const picture = await (await fetch(`${running.page}/v1/picture`)).json();
  for (const view of Object.values(picture.views)) view.n2 = { ...view.n2, status: "suspect", by: ["n1"] };
  const prepare = (page) => page.route("**/v1/picture", (route) => route.fulfill({ json: { ...picture, entry: "0.0" } }));
  const other = await browser.visit(running.page, { prepare });
  await other.locator('[data-node="n2"][data-status="suspect"]').waitFor();
  await other.context().close();
});

test("the tree is also shown in the dark theme and on a phone", async () => {
  await shot(page, "cluster-light");
  const dark = await browser.visit(running.page, { colorScheme: "dark" });
  const phone = await browser.visit(running.page, { viewport: PHONE });
  for (const [other, name] of [
    [dark, "cluster-dark"],
    [phone, "cluster-phone"],
  ]) {
    await nodes(other, 24);
    await other.click("#layers >> text=Event");
    await until(async () => /24 of 24/.test(await other.locator("#caption").textContent()), "the tree");
    await shot(other, name);
    assertNoErrors(other);
    await other.context().close();
  }
  const width = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  assert.ok(width <= 0, `${width} pixels too wide`);
});

test("the node panel shows the view, timers and packets", async () => {
  const [name] = await names();
  await page.click(`[data-node="${name}"] .hit`);
  const part = (id) => page.locator(`#panel [data-part="${id}"]`);
  await until(async () => (await part("view").locator("tbody tr").count()) === 24, "24 members");
  await until(async () => (await part("timers").locator("li").count()) > 0, "a timer");
  await until(async () => (await part("packets").locator("li").count()) > 0, "a packet");
  assert.match(await part("packets").locator("li code").first().textContent(), /\w/);
  await shot(page, "node");
  await page.keyboard.press("Escape");
  await closed();
});

test("nodes can be navigated with the keyboard", async () => {
  const [first, second] = await names();
  await page.locator(`[data-node="${first}"]`).focus();
  const focused = () => page.evaluate(() => document.activeElement?.getAttribute("data-node"));
  const focuses = (name, why) =>
    until(
      async () => (await focused()) === name,
      async () => `${why}: ${await focused()}`,
    );
  await page.keyboard.press("ArrowRight");
  await focuses(second, "ArrowRight focuses the next node");
  await page.keyboard.press("Enter");
  await until(async () => (await page.locator("#panel h2").textContent()) === second, "Enter opens the panel");
  await page.keyboard.press("Escape");
  await closed();
  await focuses(second, "Escape restores the focus");
  await page.keyboard.press("Shift+Tab");
  await focuses(first, "Shift+Tab focuses the previous node");
});

test("the view of a paused node is not counted until it resumes", async () => {
  const [first, second] = await names();
  const seen = (by) => until(async () => (await label(first)).includes(`alive in ${by} of ${by} views`), () => label(first));
  await seen(22);
  await page.click(`[data-node="${second}"] .hit`);
  await page.click("#panel >> text=Pause");
  await seen(21);
  await page.click("#panel >> text=Resume");
  await seen(22);
  await page.keyboard.press("Escape");
  await closed();
});

test("scrubbing the timeline shows the past state", async () => {
  const victim = (await names())[12];
  assert.equal(await page.locator(`[data-node="${victim}"]`).getAttribute("data-status"), "dead");
  const range = page.locator("#timeline input[type=range]");
  const first = await page.evaluate(() => Math.round(performance.now()));
  await range.evaluate((input, back) => {
    input.value = String(-back);
    input.dispatchEvent(new Event("input"));
  }, first - 1_500);
  await until(
    async () => (await page.locator(`[data-node="${victim}"]`).getAttribute("data-status")) === "alive",
    () => label(victim),
  );
  assert.match(await page.locator("#past").textContent(), /state as of/);
  await page.click("text=● Live");
  await until(
    async () => (await page.locator(`[data-node="${victim}"]`).getAttribute("data-status")) === "dead",
    () => label(victim),
  );
});

test("replaying an event from before the page was opened shows the oldest known membership", async () => {
  const late = await browser.visit(running.page);
  await late.click("[data-event] >> nth=0");
  await late.click("text=↺ Replay");
  const past = () => late.locator("#past").textContent();
  await until(async () => /^events as of .+, members as of /.test(await past()), past);
  await late.close();
});

test("suspicions are shown as a table, and the charts share one axis unless it is that of an event", async () => {
  await page.click("nav >> text=Suspicions");
  const column = (sign) => page.locator("#view-accusations .grids > :first-child td", { hasText: sign });
  await until(
    async () => (await column("✕").count()) === 23,
    async () => `expected 23 dead cells, found ${await column("✕").count()}`,
  );
  await shot(page, "accusations");
  await page.click("nav >> text=Charts");
  await until(async () => (await page.locator(".plot .curve.logistic").count()) === 1, "a logistic curve");
  const axes = () =>
    page.locator(".plot").evaluateAll((all) =>
      all.map((one) =>
        [...one.querySelectorAll(".axis text")]
          .slice(3)
          .map((text) => text.textContent)
          .join(),
      ),
    );
  assert.deepEqual((await axes()).map((labels) => /\d\d:\d\d:\d\d/.test(labels)), [false, true, true]);
  await shot(page, "charts");
  await page.click("#view-charts >> text=1 min");
  assert.equal(new Set(await axes()).size, 1, (await axes()).join(" | "));
});

test("a node is paused and resumed with the controls, which need no selection or scrolling", async () => {
  await page.click("nav >> text=Cluster");
  await page.locator("#view-cluster").waitFor();
  const control = (name) => page.locator("#controls").getByRole("button", { name });
  for (const name of ["Kill", "Pause"]) {
    const { y, height } = await control(name).boundingBox();
    assert.ok(y + height < page.viewportSize().height, `${name} is below the screen`);
  }
  assert.doesNotMatch(await page.innerText("#controls"), /tc qdisc/);
  await page.selectOption("#control-at", "n3");
  await control("Pause").press("Enter");
  await page.locator('[data-node="n3"].paused').waitFor();
  await control("Resume").waitFor();
  await page.keyboard.press("Enter");
  await page.locator('[data-node="n3"].runs').waitFor();
});

test("a restarted node is shown as running, and can be killed again", async () => {
  await page.selectOption("#control-at", "n13");
  await page.click("#controls >> text=Restart");
  await page.locator('[data-node="n13"].runs.alive').waitFor();
  await page.locator("#controls").getByRole("button", { name: "Kill" }).waitFor();
});

test("the console has no errors", () => assertNoErrors(page));
