// During a replay, each part of the demo's page is of the displayed time, or says that it was not recorded.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { demo, freePort } from "./bruit.mjs";
import { assertNoErrors, nodes, open, shot, until, violations } from "./browser.mjs";
import { untilEqual, untilText } from "./dashboard.mjs";

/** Far more than the slider's step, and less than the lifetime of a sample. */
const MARGIN_MS = 500;
/** Longer than the lifetime of a sample. */
const EXPIRY_MS = 2_500;

let running, browser, page;
before(async () => {
  running = await demo("--play", "--nodes", "6", "--ring");
  browser = await open();
  page = await browser.visit(running.page);
  await nodes(page, 6, "alive");
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

const untilCount = (selector, count) => untilEqual(() => page.locator(selector).count(), count);
const show = (view) => page.click(`nav >> text=${view}`);

/** Plays a scene, and waits until its caption matches. */
async function play(step, caption) {
  await page.click(`button.scene[data-scene="${step}"]`);
  await untilText(page, ".scene-caption", caption);
}

/** Lets time pass, and returns a moment within it. */
async function moment() {
  await setTimeout(2 * MARGIN_MS);
  return Date.now() - MARGIN_MS;
}

/** Moves the slider to a time. */
function goTo(time) {
  return page.locator("#timeline input[type=range]").evaluate((input, time) => {
    input.value = String(time - Date.now());
    input.dispatchEvent(new Event("input"));
  }, time);
}

test("the caption and the scenes' buttons are of the displayed time", async () => {
  await play("kill", /^A node crashes.+\n+(?!Waiting)./);
  await nodes(page, 1, "dead");
  const caption = await page.innerText(".scene-caption");
  const killed = await moment();
  await page.click('button.scene[data-scene="restart"]');
  await page.locator('.scene.kept[data-scene="restart"]').waitFor();
  await goTo(killed);
  await nodes(page, 1, "dead");
  assert.equal(await page.innerText(".scene-caption"), caption);
  assert.equal(await page.getAttribute(".scene[aria-current]", "data-scene"), "kill");
  assert.equal(await page.locator('.scene.unplayed[data-scene="restart"]').count(), 1);
  await shot(page, "replay-caption");
});

test("a scene of the present does not change the view of the past", async () => {
  const body = JSON.stringify({ step: "exchange" });
  await fetch(`${running.page}/v1/demo/play`, { method: "POST", headers: { "content-type": "application/json" }, body });
  await page.waitForResponse(async (response) => response.url().endsWith("/story.json") && (await response.json()).story.exchange);
  await page.waitForRequest("**/story.json");
  assert.ok(await page.isVisible("#view-cluster"));
  await page.click("text=● Live");
  await untilText(page, "#view-exchange .lead", /^n1 with n\d at \d\d:\d\d:\d\d/);
});

let partitioned;

test("a node's panel has its membership view of the displayed time, and no later timers", async () => {
  await play("cut", /two values/);
  await untilCount("[data-side] >> text=see 3 as dead", 2);
  await setTimeout(EXPIRY_MS);
  partitioned = await moment();
  await play("heal", /had replaced/);
  await page.click('[data-node="n1"] .hit');
  const statuses = () => page.locator("#panel tbody .says").allTextContents();
  await untilEqual(statuses, Array(6).fill("alive"));
  await page.locator("#panel .timers li").first().waitFor();
  await goTo(partitioned);
  await untilEqual(statuses, ["alive", "alive", "alive", "dead", "dead", "dead"]);
  assert.match(await page.innerText("#panel"), /timers and packets were not recorded/);
  assert.equal(await page.locator("#panel .timers li").count(), 0);
  assert.deepEqual(await violations(page), []);
  await shot(page, "replay-panel");
});

test("what an open panel showed is replayed", async () => {
  await until(async () => {
    await goTo(await moment());
    return (await page.locator("#panel .timers li").count()) > 0;
  }, "recorded timers");
  await page.keyboard.press("Escape");
});

test("phi and the ring are replayed only if they were recorded", async () => {
  await goTo(partitioned);
  await show("Ring");
  await untilText(page, "#view-ring", /not recorded at this time/);
  await show("Suspicions");
  await untilText(page, "#view-accusations", /Phi was not recorded/);
  await untilCount("#view-accusations td.dead", 18);
  assert.equal(await page.locator('td[class^="phi"]:visible').count(), 0);
  await shot(page, "replay-suspicions");

  await play("cut", /two values/);
  await show("Suspicions");
  const isSilent = ({ views }) => ["n4", "n5", "n6"].every((name) => views.n1?.[name].phi > 10);
  const recorded = await page.waitForResponse(async (response) => response.url().endsWith("/v1/picture") && isSilent(await response.json()));
  await moment();
  await play("heal", /had replaced/);
  await show("Suspicions");
  await goTo((await recorded.json()).now_ms + MARGIN_MS);
  await untilCount('td.phi-4[title^="n1: phi of n4"]:visible', 1);
});

test("the exchange is one of the displayed time", async () => {
  await page.click("text=● Live");
  await show("Exchange");
  await page.click("text=Capture next");
  await page.locator("text=Capture next").waitFor();
  await goTo(partitioned);
  const times = [0, 1, 2, 3].map((seconds) => new Date(partitioned + MARGIN_MS - 1_000 * seconds).toLocaleTimeString("en-GB"));
  await untilText(page, "#view-exchange .lead", new RegExp(` at (${times.join("|")}): |No exchange was recorded`));
  assertNoErrors(page);
});

test("the Left key goes back in time, from the present and after a pause", async () => {
  await page.click("text=● Live");
  await show("Cluster");
  await page.press("#timeline input[type=range]", "ArrowLeft");
  await untilText(page, "#past", /^state as of/);
  await setTimeout(EXPIRY_MS);
  await page.keyboard.press("ArrowLeft");
  const back = -(await page.inputValue("#timeline input[type=range]"));
  assert.ok(back >= EXPIRY_MS, `${back} ms ago`);
});

test("the time before a reload is marked as not recorded", async () => {
  await play("event", /It reached all 6 nodes/);
  await play("average", /average.+\n+(?!Waiting|The demo is)./);
  await page.reload();
  await untilText(page, "#timeline", /not recorded: this page's record begins at \d\d:\d\d:\d\d/);
  await page.click("text=↺ Replay");
  await untilText(page, ".scene-caption", /not recorded/);
});

for (const slow of ["request", "response"]) {
  test(`the event scene is replayed under its own caption after a slow ${slow} for a snapshot`, async () => {
    await browser.closePages();
    let delays = 0;
    async function delay(route) {
      const early = slow === "response" ? await route.fetch() : null;
      await setTimeout(EXPIRY_MS);
      await route.fulfill({ response: early ?? (await route.fetch()) });
      delays += 1;
    }
    page = await browser.visit(running.page, { prepare: (page) => page.route("**/v1/picture", delay) });
    await until(() => delays >= 2, "both snapshots");
    await play("average", /average.+\n+(?!Waiting|The demo is)./);
    await page.evaluate(() => {
      window.replayed = [];
      new MutationObserver(() => {
        const reached = document.querySelectorAll(".node :is(.infective, .removed)").length;
        if (document.querySelector("#caption .replay")) window.replayed.push([reached, document.querySelector(".scene-caption").innerText]);
      }).observe(document.querySelector("#stage"), { subtree: true, attributes: true, childList: true });
    });
    // The scene restarts this node, after which the page fetches a snapshot.
    const body = JSON.stringify({ node: "n6" });
    await fetch(`${running.page}/v1/demo/kill`, { method: "POST", headers: { "content-type": "application/json" }, body });
    await play("event", /It reached all 6 nodes/);
    await page.waitForFunction(() => window.replayed.length > 0 && !document.querySelector("#caption .replay"));
    const frames = await page.evaluate(() => window.replayed);
    assert.ok(frames.some(([reached]) => reached > 0 && reached < 6), "no frame shows the event on its way");
    for (const [, caption] of frames) assert.match(caption, /It reached all 6 nodes/);
    await page.unrouteAll({ behavior: "ignoreErrors" });
  });
}

test("a restart changes neither the result of a past event, nor the time that another node has been alive", async () => {
  await browser.closePages();
  await running.stop();
  running = await demo("--play", "--nodes", "6", "--http", `127.0.0.1:${freePort()}`);
  page = await browser.visit(running.page);
  await nodes(page, 6, "alive");
  async function use(name, node) {
    await page.selectOption("#control-at", node);
    await page.locator("#controls").getByRole("button", { name }).click();
  }
  await use("Kill", "n6");
  await nodes(page, 1, "dead");
  // The event stays on one side, so that a restarted node cannot catch up on it.
  await use("Apply", "n1");
  await page.locator('[data-node="n1"].cut').waitFor();
  await use("Send", "n1");
  await untilText(page, "#events", /reached 1 of 5/);
  for (const [control, node, state] of [["Restart", "n6", "runs"], ["Kill", "n5", "stopped"], ["Kill", "n4", "stopped"]]) {
    await use(control, node);
    await page.locator(`[data-node="${node}"].${state}`).waitFor();
    assert.match(await page.innerText("#events"), /reached 1 of 5/);
  }
  await page.reload();
  await untilText(page, "#events", /reached 1 of 5/);

  await use("Heal all", "n1");
  await nodes(page, 4, "alive");
  await use("Restart", "n5");
  await nodes(page, 5, "alive");
  await setTimeout(EXPIRY_MS);
  await use("Restart", "n4");
  await nodes(page, 6, "alive");
  await page.click('[data-node="n5"] .hit');
  await untilText(page, "#panel", /alive 5/);
  const [, time, unit] = /In this state for\s+([\d.]+) (\S+)/.exec(await page.innerText("#panel"));
  assert.ok(unit === "min" || (unit === "s" && time * 1_000 >= EXPIRY_MS - MARGIN_MS), `${time} ${unit}`);
});

test("a time at which the demo was not running is marked as not recorded", async () => {
  const address = new URL(running.page).host;
  const before = await moment();
  await running.stop();
  await page.locator("#banner").waitFor();
  const stopped = await moment();
  running = await demo("--play", "--nodes", "6", "--http", address);
  await page.locator("#banner").waitFor({ state: "hidden" });
  const after = await moment();
  for (const [time, label] of [[before, /^state as of/], [stopped, /not recorded/], [after, /^state as of/]]) {
    await goTo(time);
    await untilText(page, "#past", label);
    await shot(page, time === stopped ? "replay-gap" : "replay-recorded");
  }
});
