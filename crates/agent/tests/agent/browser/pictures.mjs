// The picture of each scene shows what happened, without its caption.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { PHONE, SCREEN, assertNoErrors, nodes, open, until, violations } from "./browser.mjs";
import { untilEqual, untilText } from "./dashboard.mjs";

let browser;
let running;
let page;

async function start(...options) {
  await browser.closePages();
  await running?.stop();
  running = await demo("--play", "--nodes", "6", ...options);
  page = await browser.visit(running.page);
  await nodes(page, 6, "alive");
}

before(async () => {
  browser = await open();
  await start();
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

const play = (step) => page.click(`button.scene[data-scene="${step}"]`);
const untilTexts = (selector, texts) => untilEqual(() => page.locator(selector).allTextContents(), texts);
const untilCount = (selector, count) => untilEqual(() => page.locator(selector).count(), count);
const boxes = (selector) => page.locator(selector).evaluateAll((all) => all.map((one) => one.getBoundingClientRect().toJSON()));

/** Waits until the first three nodes end before the others begin, between these two edges. */
function untilApart(end, begin) {
  return until(async () => {
    const all = await boxes("[data-node]");
    return all.slice(0, 3).every((a) => all.slice(3).every((b) => a[end] < b[begin]));
  }, "a gap between the halves");
}

test("a snapshot that lacks the views of busy nodes is fetched again", async () => {
  const json = { ...(await (await fetch(`${running.page}/v1/picture`)).json()), views: {} };
  const prepare = (page) => page.route("**/v1/picture", (route) => route.fulfill({ json }), { times: 3 });
  const other = await browser.visit(running.page, { prepare });
  await nodes(other, 6, "alive");
  await other.context().close();
});

test("a partition is two live groups with a gap, each with its own value", async () => {
  await play("cut");
  await untilTexts('[data-side="0"] text', ["n_val=2", "3 running", "see 3 as dead"]);
  await untilTexts('[data-side="1"] text', ["n_val=3", "3 running", "see 3 as dead"]);
  await untilTexts(".gap", ["network cut"]);
  await nodes(page, 6, "alive");
  await untilText(page, "#summary", /6 alive · split into 2 groups/);
  await untilApart("right", "left");
  assert.deepEqual(await violations(page), []);
});

test("on a phone, the groups are stacked and the legend is below them", async () => {
  await page.setViewportSize(PHONE);
  await untilApart("bottom", "top");
  await until(async () => {
    const [legend] = await boxes("#legend details[open]");
    return (await boxes("[data-node]")).every(({ bottom }) => bottom < legend.top);
  }, "nodes above the legend");
  await page.setViewportSize(SCREEN);
});

test("healing replaces the earlier value", async () => {
  await page.locator('.scene.kept[data-scene="cut"]').waitFor();
  await play("heal");
  await untilTexts(".sides .replaced", ["n_val=2"]);
  await untilTexts(".sides .written", ["n_val=3", "n_val=3"]);
  await untilTexts(".gap", ["reconnected"]);
  await untilCount(".node .halo.written", 6);
});

test("the exchange opens on the messages of the nodes that its caption names", async () => {
  await play("exchange");
  await untilText(page, ".scene-caption", /n1 with n\d/);
  const [, peer] = /n1 with (n\d)/.exec(await page.innerText(".scene-caption"));
  await untilTexts(".message .way:visible", [`n1 → ${peer}`, `${peer} → n1`, `n1 → ${peer}`]);
  await untilTexts(".sequence strong", ["n1", peer]);
  assert.deepEqual(await violations(page), []);
});

test("an event is replayed slowly, with its real duration and a legend of its states", async () => {
  // The page records each frame, because a poll could miss the replay.
  await page.evaluate(() => {
    window.replayed = [];
    new MutationObserver(() => {
      const label = document.querySelector("#caption .replay")?.textContent;
      if (label) window.replayed.push({ label, reached: document.querySelectorAll(".node :is(.infective, .removed)").length });
    }).observe(document.querySelector("#stage"), { subtree: true, attributes: true, childList: true });
  });
  await play("event");
  await page.waitForFunction(() => window.replayed.length > 0 && !document.querySelector("#caption .replay"));
  const frames = await page.evaluate(() => window.replayed);
  const [, real] = /last delivery after (.+)/.exec(await page.innerText("#caption"));
  assert.match(frames[0].label, new RegExp(`^Replay, \\d+× slower. It really took ${real}.$`));
  assert.equal(frames[0].reached, 0);
  assert.ok(frames.some(({ reached }) => reached > 0 && reached < 6), "no frame shows the event on its way");
  await untilText(page, "#legend", /susceptible.+infective.+removed/s);
  await untilCount("[data-side]", 0);
});

for (const { step, node, status, trail } of [
  { step: "kill", node: "n4", status: "dead", trail: "killed.+suspected after.+declared dead after" },
  { step: "restart", node: "n4", status: "alive", trail: "was dead.+restarted.+new generation" },
  { step: "pause", node: "n6", status: "dead", trail: "paused.+suspected after.+declared dead after" },
  { step: "resume", node: "n6", status: "alive", trail: "was declared dead.+resumed.+alive again" },
  { step: "write", node: "n5", status: "alive", trail: "wrote v2.+killed.+5 survivors have v2.+restarted empty.+got v2 back" },
  { step: "leave", node: "n3", status: "left", trail: "announced.+never suspected" },
  { step: "join", node: "n1", status: "alive", trail: "seed for 5 joining nodes.+found each other" },
]) {
  test(`the scene ${step} points at ${node}, and lists what happened to it`, async () => {
    await play(step);
    await untilText(page, "#trail", new RegExp(`^${node}.+${trail}`, "s"));
    await page.locator(`[data-node="${node}"][data-status="${status}"]`).waitFor();
    const [spotlight, shape] = await boxes(`.subjects circle, [data-node="${node}"] .shape`);
    assert.ok(Math.hypot(spotlight.x - shape.x, spotlight.y - shape.y) < spotlight.width, "the spotlight is elsewhere");
    await untilCount(".node .halo.written", step === "write" ? 6 : 0);
    await untilTexts(".note", Array(6).fill(step === "join" ? "5 peers" : ""));
    await page.locator(`.scene.kept[data-scene="${step}"]`).waitFor();
  });
}

test("the demo links to its lab, which runs simulations and links back", async () => {
  const [run] = await Promise.all([page.waitForResponse("**/lab/v1/lab/run*"), page.click("text=Open the lab")]);
  assert.equal(run.status(), 200);
  await page.click('a[href="../"]');
  await nodes(page, 6, "alive");
  assert.equal((await fetch(`${running.page}/lab`)).url, `${running.page}/lab/`);
  assertNoErrors(page);
});

test("with partial membership, the killed and the restarted nodes are marked", async () => {
  await start("--membership", "partial");
  await play("halve");
  await untilText(page, "#trail", /3 killed at once.+all survivors connected/s);
  await untilTexts(".note", ["", "killed", "", "killed", "", "killed"]);
  await nodes(page, 3, "dead");
  await play("refill");
  await untilTexts(".note", ["", "restarted", "", "restarted", "", "restarted"]);
  await untilText(page, "#legend", /new neighbours/);
  await nodes(page, 6, "alive");
  assertNoErrors(page);
});
