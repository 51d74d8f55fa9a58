// The lab's page shows the same runs as the command line. Covers hashes, stepping, the shared clock and URL settings.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { command, jsonLines, lab } from "./bruit.mjs";
import { frames, illustrate, open, PHONE, assertNoErrors, SCREEN, shot, until, violations } from "./browser.mjs";
import { nextFrame, openSettings, press, readPanes, seek, waitForRuns } from "./lab_helpers.mjs";

let running, browser;
before(async () => {
  running = await lab();
  browser = await open({ fullFrameRate: true });
});
afterEach(() => browser.closePages());
after(async () => {
  await browser?.close();
  await running?.stop();
});

/** Each case is named after the feature that it adds to the first. The node counts differ between cases. */
const CASES = [
  ["push", { setup: "rumor:exchange=push,k=3", nodes: "1000" }],
  ["another protocol", { setup: "rumor:exchange=push-pull,k=2,contacts=2", nodes: "300" }],
  ["loss", { setup: "rumor:exchange=pull,k=4", nodes: "500", loss: "10%" }],
  ["another latency", { setup: "rumor:k=2", nodes: "2000", latency: "log-normal:1ms+300ms", seed: "4" }],
  ["a crash", { setup: "rumor:exchange=push,k=4,feedback=false", nodes: "400", crash: "30%@6" }],
  ["a crash of the sender", { setup: "rumor", nodes: "50", crash: "root@50%", loss: "5%" }],
  ["churn", { setup: "rumor:k=1,sync-every=10", nodes: "300", churn: "1%", horizon: "30" }],
  ["a partition", { setup: "rumor:exchange=push-pull,stop=coin,k=4", nodes: "600", cut: "3..9", seed: "11", latency: "regions" }],
  ["an event on full protocol stacks", { setup: "events:spread=tree", nodes: "100", loss: "20%", crash: "10%@1" }],
  ["a state value on full protocol stacks", { setup: "endpoint-state:spread=false", nodes: "60", cut: "2..4" }],
];

const address = (settings) => `${running.page}/?${new URLSearchParams(settings)}`;

/** Runs the case on the command line and returns the hash at the end of each cycle, starting at cycle 0. */
function hashes({ setup, ...world }) {
  const all = Object.entries({ latency: "20ms..80ms", ...world }).flatMap(([name, value]) => [`--${name}`, value]);
  const steps = jsonLines("lab", "run", setup, ...all, "--step");
  const last = steps.pop();
  assert.equal(last.hash, steps.at(-1).hash);
  return steps.map(({ hash }) => hash);
}

/** Returns the cycle and the hash that each pane shows. */
const shown = (page) =>
  page.locator(".hash").evaluateAll((all) => all.map((hash) => [Number(hash.dataset.cycle), hash.textContent]));

/** A small viewport for tests that check every step, because the browser renders without a GPU. */
const SMALL = { width: 700, height: 420 };
/** Number of steps back from the end, enough to cross several key frames. */
const BACK = 10;

/** Opens a page paused at cycle 0 and waits until its runs have been computed. */
async function ready(settings, panes = 1) {
  const page = await browser.visit(address({ ...settings, at: "0" }), { viewport: SMALL });
  await openSettings(page);
  await waitForRuns(page, panes);
  return page;
}

for (const [name, settings] of CASES) {
  test(`${name}: the hash at each step, forwards and back, matches the command line`, async () => {
    const expected = hashes(settings);
    const page = await ready(settings);
    for (let cycle = 0; cycle < expected.length; cycle++) {
      assert.deepEqual(await shown(page), [[cycle, expected[cycle]]]);
      await press(page, "ArrowRight");
    }
    for (let cycle = expected.length - 2; cycle >= Math.max(0, expected.length - BACK); cycle -= 1) {
      await press(page, "ArrowLeft");
      assert.deepEqual(await shown(page), [[cycle, expected[cycle]]]);
    }
    assertNoErrors(page);
    await page.context().close();
  });
}

test("stepping back and forth, or seeking to a time, restores the same state", async () => {
  const page = await ready(CASES[0][1]);
  for (let i = 0; i < 11; i++) await press(page, "ArrowRight");
  const facts = () => page.locator(".pane .facts").textContent();
  const [before, factsBefore] = [await shown(page), await facts()];
  for (const key of ["ArrowLeft", "ArrowLeft", "ArrowRight", "ArrowRight"]) await press(page, key);
  assert.deepEqual([await shown(page), await facts()], [before, factsBefore]);
  const range = page.locator("#transport input");
  for (const at of ["4000000", "17500000", "11000000"]) await range.fill(at);
  await until(async () => (await shown(page))[0][0] === 11, "cycle 11");
  assert.deepEqual([await shown(page), await facts()], [before, factsBefore]);
  assertNoErrors(page);
});

test("a paused page draws no frames, but follows a change of its size", async () => {
  const page = await ready(CASES[0][1]);
  const drawnFrames = async () => (await nextFrame(page), (await frames(page)).length);
  await until(async () => (await drawnFrames()) === (await drawnFrames()), "the page keeps drawing");
  const canvasWidth = () => page.locator(".field-of-nodes canvas").first().evaluate(({ width }) => width);
  const before = await canvasWidth();
  await page.locator(".pane").evaluate((pane) => (pane.style.width = "300px"));
  await until(async () => (await canvasWidth()) < before, "the picture keeps its size");
  assertNoErrors(page);
});

test("a run that continues beyond its outcome ends with the hash of its command", async () => {
  const settings = { setup: "anti-entropy", nodes: "50" };
  const page = await browser.visit(address({ ...settings, at: "30" }), { viewport: SMALL });
  await waitForRuns(page, 1);
  const expected = JSON.stringify([[30, hashes(settings).at(-1)]]);
  await until(async () => JSON.stringify(await shown(page)) === expected, expected);
});

test("two panes share the clock and show separate runs with the same seed and faults", async () => {
  const world = { nodes: "800", seed: "3", loss: "5%", crash: "10%@4" };
  const [left, right] = ["rumor:exchange=push,k=3", "rumor:exchange=pull,k=3"];
  const page = await ready({ ...world, setup: left, beside: right }, 2);
  const [a, b] = [hashes({ ...world, setup: left }), hashes({ ...world, setup: right })];
  for (let cycle = 1; cycle < Math.min(a.length, b.length); cycle++) {
    await press(page, "ArrowRight");
    assert.deepEqual(await shown(page), [
      [cycle, a[cycle]],
      [cycle, b[cycle]],
    ]);
  }
  await press(page, " ");
  for (let i = 0; i < 20; i++) {
    const [[one], [other]] = await shown(page);
    assert.ok(one === other || one === a.length - 1 || other === b.length - 1, `${one} and ${other}`);
  }
  assertNoErrors(page);
});

test("changed settings apply immediately, and the URL reproduces the page", async () => {
  const page = await ready({ setup: "rumor:exchange=push,k=3", nodes: "100" });
  await page.selectOption("#setup-exchange", "pull");
  await page.fill("#setup-k", "2");
  await page.locator("#setup-k").blur();
  await page.selectOption("#nodes", "300");
  await page.locator("#loss").fill("7");
  await page.locator("#crash-share").fill("20");
  await page.click("#beside");
  await page.fill("#cut-from", "2");
  await page.keyboard.press("Tab");
  await page.keyboard.type("4");
  await page.locator("#cut-to").blur();
  await until(async () => /cut=2\.\.4/.test(page.url()), () => page.url());
  await waitForRuns(page, 2);
  await page.locator("#transport input").fill("8000000");
  await until(async () => (await shown(page))[0][0] === 8, "cycle 8");
  const world = { nodes: "300", loss: "7%", crash: "20%@5", cut: "2..4" };
  assert.equal((await shown(page))[0][1], hashes({ ...world, setup: "rumor:exchange=pull,k=2" })[8]);
  const again = await browser.visit(page.url());
  await waitForRuns(again, 2);
  await until(async () => (await shown(again))[0][0] === 8, "cycle 8");
  assert.deepEqual(await shown(again), await shown(page));
  for (const part of [".facts", ".outcome", ".command", ".pane h2"]) {
    assert.deepEqual(await again.locator(part).allTextContents(), await page.locator(part).allTextContents());
  }
  assertNoErrors(page);
  assertNoErrors(again);
});

test("with churn, new nodes do not count as missed", async () => {
  const page = await ready({ setup: "rumor", nodes: "80", churn: "1%" });
  await seek(page);
  const [{ outcome }] = await readPanes(page);
  assert.match(outcome, /missed\s*\d(\.\d+)?\s*%/);
  assert.match(outcome, /missed, with new nodes\s*100/);
  assertNoErrors(page);
});

test("a root crash, churn and background anti-entropy can be selected", async () => {
  const page = await ready({ setup: "rumor", nodes: "100", horizon: "20" });
  await page.selectOption("#setup-protocol", "mail");
  await page.selectOption("#setup-sync-every", "5");
  await page.selectOption("#crash-root", "50");
  await page.locator("#churn").fill("2");
  const command = /mail:sync-every=5 --nodes 100 --loss 0% --crash root@50% --churn 2% /;
  await until(async () => command.test(await page.locator(".command").textContent()), () => page.url());
  await waitForRuns(page);
  assertNoErrors(page);
});

test("anti-entropy keeps running after it has converged, and a scenario gets settings that suit it", async () => {
  const page = await ready({ setup: "rumor", nodes: "100", crash: "10%@3" });
  await page.selectOption("#setup-protocol", "antientropy");
  await waitForRuns(page);
  assert.match(await page.locator(".outcome").textContent(), /converged after \d cycles/);
  assert.equal(await page.locator("#transport input").getAttribute("max"), "30000000");
  await page.selectOption("#setup-protocol", "swim-crash");
  await waitForRuns(page);
  assert.match(await page.locator(".outcome").textContent(), /^listed as dead by 15 nodes/);
  assertNoErrors(page);
});

const notice = (page) => page.locator("#notice").textContent();

test("a change of protocol keeps the crash where it applies, reports its side effects, and can be undone", async () => {
  const page = await ready({ preset: "direct-mail" });
  assert.equal(await notice(page), "");
  await page.selectOption("#setup-protocol", "rumor");
  assert.match(await notice(page), /^Removed .*: burst=4\. Kept: nodes 61, latency 300ms\.\.500ms, crash root@50%, until 12,/);
  await page.locator(".command", { hasText: /gossip .*--crash root@50%/ }).waitFor();
  await page.selectOption("#setup-protocol", "push-sum");
  assert.match(await notice(page), /^Changed for push-sum: crash from root@50% to none\..* does not apply to: push-sum\.$/);
  await page.goBack();
  await page.locator("#summary", { hasText: "crash root@50%" }).waitFor();
  await page.selectOption("#setup-protocol", "overlay-healing");
  assert.match(await notice(page), /latency from 300ms\.\.500ms to 20ms\.\.80ms, nodes from 61 to 150\./);
  await page.click('[href="?preset=average"]');
  assert.match(await notice(page), /^The preset has replaced all your settings/);
  assert.equal(new URL(page.url()).search, "?preset=average");
  assertNoErrors(page);
});

test("a change of protocol keeps the parameters that mean the same", async () => {
  const page = await ready({ setup: "push:k=7,sync-every=5", nodes: "30", loss: "5" });
  await page.selectOption("#setup-protocol", { label: "direct mail" });
  assert.match(await notice(page), /^Removed .*: exchange=push, k=7\. Kept: nodes 30, loss 5%, sync-every 5\.$/);
  await page.locator(".command", { hasText: "mail:sync-every=5" }).waitFor();
  assertNoErrors(page);
});

test("one cycle is singular", async () => {
  const page = await ready({ setup: "mail", nodes: "4" });
  assert.match(await page.textContent(".outcome"), /after 1 cycle\b/);
});

test("a control that changes another setting reports it", async () => {
  const page = await ready({ setup: "rumor:k=2", nodes: "30", crash: "10%@2", churn: "1%", horizon: "5" });
  await page.selectOption("#crash-root", "50");
  assert.equal(await notice(page), "A run has one crash, so root@50% replaces 10%@2.");
  await page.selectOption("#topology", "ring");
  assert.equal(await notice(page), "Changed for this topology: churn from 1% to 0%.");
  await page.selectOption("#setup-stop", "linked");
  assert.equal(await notice(page), "No longer set: k=2.");
  await page.click("#beside");
  assert.equal(await notice(page), "");
  await page.selectOption("#beside-protocol", "tree");
  assert.match(await notice(page), /^Changed for tree, in all panes: topology from ring to none\./);
  await page.selectOption("#beside-repair", "ack");
  await page.locator(".caveat", { hasText: "without a failure detector" }).waitFor();
  await page.fill("#cut-from", "2");
  await page.press("#cut-from", "Enter");
  await page.waitForURL(/cut=2\.\.7/);
  assertNoErrors(page);
});

test("every setting of a URL is shown in a control or reported", async () => {
  const query = "preset=average&setup=rumor:reset=false&horizon=9&speed=3&los=5&seed=2&seed=3&chart=pie&at=0";
  const page = await browser.visit(`${running.page}/?${query}`);
  await waitForRuns(page);
  assert.equal(
    await notice(page),
    "From the preset: nodes 100, until 20. " +
      "Ignored in the URL: los=5 (unknown setting), seed=3 (given twice), chart=pie (invalid value).",
  );
  const values = ["#setup-other-reset", "#horizon", "#transport select"].map((control) => page.inputValue(control));
  assert.deepEqual(await Promise.all(values), ["false", "9", "3"]);
  await openSettings(page);
  await shot(page, "lab-notice");
  assert.deepEqual(await violations(page), []);
  assertNoErrors(page);
});

test("an unknown preset is reported as text", async () => {
  const page = await ready({ preset: "<b>x</b>", nodes: "1000" });
  assert.equal(await page.locator("#banner").textContent(), 'unknown preset "<b>x</b>": choose one from the list');
});

test("an invalid setting is reported, and no run is shown", async () => {
  const page = await browser.visit(address({ setup: "rumor:k=0", at: "3" }));
  await until(async () => /k must be from 1 to 1000/.test(await page.locator("#banner").textContent()), "the banner");
  assert.equal(await page.locator(".outcome").textContent(), "");
  await press(page, " ");
  assert.match(page.url(), /at=3/, "play without a run keeps the position");
  const answer = await fetch(`${running.page}/v1/lab/run?nodes=1`);
  assert.equal(answer.status, 400);
  assert.equal((await answer.json()).detail, "nodes: must be from 2 to 100000");
});

test("a run whose client has disconnected releases its slot", async () => {
  const long = `${running.page}/v1/lab/run?nodes=20000&setup=rumor:exchange=pull,k=1000`;
  for (let i = 0; i < 12; i++) {
    const leaving = new AbortController();
    const answer = await fetch(long, { signal: leaving.signal });
    assert.equal(answer.status, 200);
    leaving.abort();
  }
});

for (const colorScheme of ["light", "dark"]) {
  test(`the page is accessible in ${colorScheme} colours`, async () => {
    for (const viewport of [SCREEN, PHONE]) {
      const settings = { setup: "rumor:exchange=push,k=3", beside: "rumor:exchange=push-pull,k=3", cut: "3..8", crash: "10%@6" };
      const page = await browser.visit(address({ ...settings, at: "6.06" }), { viewport, colorScheme });
      await waitForRuns(page, 2);
      await openSettings(page);
      await shot(page, `lab-${viewport === PHONE ? "phone" : "screen"}-${colorScheme}`);
      assert.deepEqual(await violations(page), []);
      const wide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
      assert.ok(wide <= 0, `${wide} pixels too wide`);
      assertNoErrors(page);
      await page.context().close();
    }
  });
}

test("the manual's screenshot explains the states, and its fields line up", async () => {
  const page = await browser.visit(address({ preset: "why-gossip", at: "30" }), { viewport: { width: 1366, height: 768 } });
  await waitForRuns(page, 3);
  await page.locator("#terms", { hasText: "removed one has the update" }).waitFor();
  await illustrate(page, "lab-page");
  await openSettings(page);
  const top = async (id) => (await page.locator(`label[for="${id}"]`).boundingBox()).y;
  assert.equal(await top("third-k"), await top("third-stop"));
  assert.equal(await top("crash-share"), await top("crash-after"));
});

test("the stage paints requests for pull, and only updates for push", async () => {
  const page = await ready({ setup: "push", beside: "pull", nodes: "16", latency: "500ms" }, 2);
  /** Returns the kinds of the legend whose colour is on each pane's canvas of packets. */
  const painted = (panes) =>
    panes.map((pane) => {
      const canvas = pane.querySelector("canvas:last-child");
      const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
      const colours = new Set();
      for (let i = 0; i < data.length; i += 4) if (data[i + 3] === 255) colours.add(`rgb(${data.slice(i, i + 3).join(", ")})`);
      const icons = [...pane.querySelectorAll(".kinds svg")].filter((icon) => colours.has(getComputedStyle(icon).color));
      return icons.map((icon) => icon.parentElement.className);
    });
  await seek(page, 1.25);
  const [push, pull] = await page.locator(".pane").evaluateAll(painted);
  assert.ok(push.includes("update") && !push.includes("request") && pull.includes("request"), `${push} and ${pull}`);
});

test("a run that ends before its fault says so, as does the command", async () => {
  for (const [fault, value, note] of [
    ["crash", "90%@5", /the run ended in cycle \d, so its results do not include the crash after cycle 5/],
    ["cut", "9..12", /the run ended in cycle \d, so its results do not include the partition from cycle 9/],
  ]) {
    const page = await browser.visit(`${running.page}/?${new URLSearchParams({ setup: "tree", beside: "rumor", nodes: 81, [fault]: value })}`);
    await waitForRuns(page, 2);
    const [tree, gossip] = await page.locator(".caveat").allTextContents();
    assert.match(tree, note);
    assert.equal(gossip, "");
    assert.match(command(process, "lab", "run", "tree", "--nodes", "81", `--${fault}`, value).replace(/\s+/g, " "), note);
    await seek(page);
    await shot(page, `lab-before-${fault}`);
  }
});

test("a run with churn says who is counted, and a negligible error is rounded", async () => {
  const page = await browser.visit(`${running.page}/?setup=rumor&nodes=100&churn=5%25`);
  await waitForRuns(page);
  assert.match(await page.textContent(".caveat"), /counts only the nodes that were live from the start/);
  assert.match(await page.textContent(".states .x"), /^down or not joined/);
  await seek(page);
  await shot(page, "lab-churn");
  const rounded = await page.evaluate(async () => [2.2e-16, 0, 1e-8].map((await import("/lab_page/views.js")).percent));
  assert.deepEqual(rounded, ["0%", "0%", "0.000001%"]);
});
