// A conflict is easy to cause and to see. The tests share one demo, in order.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo, freePort } from "./bruit.mjs";
import { assertNoErrors, nodes, open, shot, violations } from "./browser.mjs";
import { untilEqual, untilText } from "./dashboard.mjs";

let running, browser, page;
before(async () => {
  running = await demo("--play");
  browser = await open();
  page = await browser.visit(running.page);
  await nodes(page, 24, "alive");
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

const untilTexts = (selector, texts) => untilEqual(() => page.locator(selector).allTextContents(), texts);
const boxes = (selector) => page.locator(selector).evaluateAll((all) => all.map((one) => one.getBoundingClientRect().toJSON()));

async function partition(...names) {
  for (const name of names) await page.press(`[data-node="${name}"]`, "Shift+Enter");
  await page.click("#controls >> text=Apply");
  await page.locator(`[data-node="${names[0]}"].cut`).waitFor();
  for (const name of names) await page.press(`[data-node="${name}"]`, "Shift+Enter");
}

async function write(node, value) {
  await page.selectOption("#control-at", node);
  await page.fill("#control-value", value);
  await page.press("#control-value", "Enter");
  await untilText(page, "#notice", new RegExp(`^${node} wrote`));
}

/** Waits until no element that matches one selector overlaps one that matches the other. */
function untilApart(first, second) {
  const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  return untilEqual(async () => {
    const others = await boxes(second);
    return (await boxes(first)).filter((a) => others.some((b) => overlap(a, b)));
  }, []);
}

test("the legend and the label of a replay cover no node", async () => {
  await page.click("#controls >> text=Send");
  await untilText(page, "#caption", /24 of 24/);
  await page.getByText("↺ Replay").evaluate((replay) => {
    replay.click();
    document.querySelector("#timeline .play").click();
  });
  await untilText(page, "#caption .replay", /paused/);
  await untilApart("[data-node]", "#caption .replay, #legend li");
  await shot(page, "replay-label");
});

test("the prefilled key has a value on each side of a partition, and similar values differ", async () => {
  await partition("n1", "n2", "n3");
  await write("n1", "production-release-1.0");
  await write("n20", "production-release-2.0");
  await untilText(page, "#write", /shared key, written by n20\s+on 21 of 24 running nodes\s+…\S*1\.0 from n1 on 3 nodes/);
  await untilText(page, "#control-scope", /^Shared key/);
  assert.match(await page.textContent('[data-side="0"] .value.older'), /-1\.0$/);
  assert.match(await page.textContent('[data-side="1"] .value.written'), /-2\.0$/);
  assert.deepEqual(await violations(page), []);
  await shot(page, "conflict");
});

test("the conflict survives a reload and a visit to the lab", async () => {
  await page.reload();
  await untilText(page, "#write", /release-2\.0.+on 21 of 24/s);
  await page.click("text=Open the lab");
  await page.click('a[href="../"]');
  await untilText(page, "#write", /release-2\.0.+on 21 of 24/s);
});

test("a node that is alone on its side is alive there, and nothing covers three groups", async () => {
  await partition("n24");
  await untilText(page, "#summary", /3 groups/);
  await page.locator('[data-node="n24"][aria-label^="n24; alive in 1 of 1 views"]').waitFor();
  await untilApart("[data-node]", "#layers, #write, #legend");
  await shot(page, "three-groups");
});

test("the later write wins when the partition heals", async () => {
  await page.click("#controls >> text=Heal all");
  await untilText(page, "#write", /release-2\.0\s+shared key, written by n20\s+on 24 of 24 running nodes$/);
  await untilTexts("[data-side]", []);
});

test("the labels of the nodes tell similar values apart", async () => {
  // Nodes that are not partitioned disagree only briefly, so the test holds that state.
  const { copies } = await (await fetch(`${running.page}/v1/demo/copies?namespace=app&key=version`)).json();
  copies.n1.value = "production-release-1.0";
  await page.route("**/v1/demo/copies*", (route) => route.fulfill({ json: { copies } }));
  await untilEqual(async () => (await page.textContent(".numbers")).slice(0, 14), "…se-1.0…se-2.0");
  await page.unrouteAll();
});

test("a key of one node is labelled as such", async () => {
  await page.fill("#control-key", "version");
  await write("n2", "left");
  await untilText(page, "#control-scope", /^n2's own key/);
  await untilText(page, "#write", /n2's own key, not shared/);
  assertNoErrors(page);
});

test("a scene's key does not replace a later write, or lend it a value", async () => {
  await page.click('button.scene[data-scene="cut"]');
  await untilText(page, ".scene-caption", /two values/);
  await page.fill("#control-key", "app/mine");
  await write("n20", "earlier");
  await write("n1", "later");
  await page.reload();
  await untilText(page, ".scene-caption", /two values/);
  await untilText(page, "#write", /app\/mine\s*later\s+shared key, written by n1\s+on 12 of 24/);
  await untilTexts('[data-side="0"] .value.written', ["later"]);

  await page.click('button.scene[data-scene="heal"]');
  await untilText(page, ".scene-caption", /had replaced/);
  await untilText(page, "#write", /bucket\/photos/);
  await page.locator(".value.replaced").waitFor();
  await write("n1", "other");
  await untilTexts("[data-side] .value", ["other", "other"]);
});

test("the written key of an earlier demo is not restored", async () => {
  const address = `127.0.0.1:${freePort()}`;
  for (const isFirst of [true, false]) {
    await running.stop();
    running = await demo("--play", "--nodes", "3", "--http", address);
    await page.goto(running.page);
    await nodes(page, 3, "alive");
    assert.equal(await page.isVisible("#layers >> text=Written key"), false);
    if (isFirst) await write("n1", "old");
  }
});
