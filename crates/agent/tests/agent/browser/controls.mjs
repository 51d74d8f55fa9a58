// Every control of the demo has a visible result, whatever the state of its node. The tests share one demo, in order.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { PHONE, nodes, open, shot, violations } from "./browser.mjs";
import { untilEqual, untilText } from "./dashboard.mjs";

let running, browser, page;
before(async () => {
  running = await demo("--play", "--nodes", "6");
  browser = await open();
  page = await browser.visit(running.page);
  await nodes(page, 6, "alive");
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

const untilNotice = (text) => untilEqual(() => page.textContent("#notice"), text);
const untilCount = (selector, count) => untilEqual(() => page.locator(selector).count(), count);

/** Clicks a control for a node, and waits for the notice. */
async function use(name, node, notice) {
  await page.selectOption("#control-at", node);
  await page.locator("#controls").getByRole("button", { name }).click();
  await untilNotice(notice);
}

test("a write is drawn on every node that has it", async () => {
  await page.fill("#control-key", "version");
  await use("Write", "n1", "n1 wrote the key version");
  await untilText(page, "#write", /version\s*v2\s+n1's own key, not shared\s+on 6 of 6 running nodes/);
  await untilCount(".node .halo.written", 6);
  assert.deepEqual(await violations(page), []);
});

test("an event and a write stay inside a partition, and the write spreads when it heals", async () => {
  await use("Apply", "n1", "traffic to and from n1 is blocked");
  await untilCount("[data-side] >> text=see 1 as dead", 1);
  await use("Send", "n1", "n1 sent the event deploy inside a partition");
  await untilText(page, "#caption", /1 of 6 nodes/);
  await page.fill("#control-value", "v3");
  await use("Write", "n1", "n1 wrote the key version inside a partition");
  await untilText(page, "#write", /on 1 of 6/);
  await untilEqual(() => page.textContent(".numbers"), "v3v2v2v2v2v2");
  await shot(page, "write-partitioned");
  await use("Heal all", "n1", "all partitions are healed");
  await untilText(page, "#write", /on 6 of 6/);
  await use("Heal all", "n1", "there is no partition to heal");
});

test("a restart discards the node's own key", async () => {
  await use("Restart", "n1", "n1 has restarted");
  await untilText(page, "#write", /on 0 of 6 running nodes\s+a restart discards/);
});

test("a shared key is drawn too, and its value stays text", async () => {
  await page.fill("#control-key", "app/colour");
  await page.fill("#control-value", "<b>red</b>");
  await use("Write", "n2", "n2 wrote the key app/colour");
  await untilText(page, "#write", /app\/colour\s*<b>red<\/b>\s+shared key, written by n2\s+on 6 of 6/);
});

test("a key without a name is refused", async () => {
  await page.fill("#control-key", "app/");
  await use("Write", "n2", "cannot write the key: enter a name, or namespace/name");
  await page.fill("#control-key", "version");
});

for (const { fault, node, state, inject } of [
  { fault: "has left", node: "n3", state: "stopped", inject: () => fetch(`${running.page}/v1/leave?at=n3`, { method: "POST" }) },
  { fault: "was killed", node: "n4", state: "stopped", inject: () => use("Kill", "n4", "n4 was killed") },
  { fault: "is paused", node: "n5", state: "paused", inject: () => use("Pause", "n5", "n5 is paused") },
]) {
  test(`a node that ${fault} refuses to send and write, and no earlier result is drawn`, async () => {
    await inject();
    await use("Send", "n2", "n2 sent the event deploy");
    await untilText(page, "#caption", /from n2/);
    await use("Send", node, `cannot send the event: ${node} is ${state}`);
    await untilCount("#caption > *, .node .halo.origin", 0);
    await use("Write", "n2", "n2 wrote the key version");
    await untilText(page, "#write", /n2's own key/);
    await use("Write", node, `cannot write the key: ${node} is ${state}`);
    await untilCount("#write > *, .node .halo.written", 0);
    await use("Apply", node, `traffic to and from ${node} is blocked, which takes effect after a restart or resume`);
  });
}

test("the exchange view reports that a node is stopped", async () => {
  await page.click("nav >> text=Exchange");
  await page.locator(".exchange .message").first().waitFor();
  await page.selectOption("#exchange-at", "n4");
  await page.click("text=Show latest");
  await untilText(page, "#view-exchange .problem", /n4 is stopped/);
  await page.click("nav >> text=Cluster");
});

test("packet loss is shown in the header", async () => {
  await page.fill("#control-loss", "20");
  await untilNotice("packet loss is now 20 %");
  await untilText(page, "#summary", /20 % packet loss/);
});

test("clicking a scene removes the faults and plays it on the cluster", async () => {
  await page.click('button.scene.unplayed[data-scene="cut"]');
  await untilText(page, ".scene-caption", /n_val=2 and n_val=3/);
  await untilCount(".node.cut", 3);
  await untilCount(".node.runs", 3);
  await untilCount("[data-side] >> text=see 3 as dead", 2);
  await nodes(page, 6, "alive");
  assert.equal(await page.inputValue("#control-loss"), "0");
  await page.click('button.scene[data-scene="heal"]');
  await untilCount("[data-side] >> text=see none as dead", 2);
  await nodes(page, 6, "alive");
});

test("on a phone, the notice is on the screen while the controls are", async () => {
  await page.setViewportSize(PHONE);
  await use("Write", "n1", "n1 wrote the key version");
  const { y, height } = await page.locator("#notice").boundingBox();
  assert.ok(y >= 0 && y + height <= PHONE.height, `the notice is at ${y}`);
});

test("the commands pass on text that resembles an option, a subcommand or standard input", async () => {
  for (const [field, text, command] of [
    ["event", "ls", "bruit event --agent n1 -- ls v2"],
    ["event", "-e", "bruit event --agent n1 -- -e v2"],
    ["payload", "-", "printf %s - | bruit event --agent n1 -- -e -"],
    ["value", "-h", "bruit state set --agent n1 -- version -h"],
  ]) {
    await page.fill(`#control-${field}`, text);
    assert.equal(await page.textContent(`form:has(#control-${field}) .command`), command);
  }
});

test("long input is sent whole and drawn short, or refused by the server", async () => {
  const other = await browser.visit(running.page);
  await nodes(other, 6);
  await other.fill("#control-key", "k".repeat(64));
  await other.fill("#control-value", "v".repeat(500));
  await other.press("#control-value", "Enter");
  await untilText(other, "#write", /v{500}/);
  assert.ok((await other.locator("#write").boundingBox()).height < 90);
  await other.fill("#control-event", "e".repeat(2_000));
  await other.press("#control-event", "Enter");
  await untilText(other, "#notice", /^cannot send the event: .*\d/);
  await other.close();
});

test("the console has no errors other than the refused requests", () => {
  const unexpected = page.faults.filter((fault) => !/status of 409.*at=n[345]\)$/.test(fault));
  assert.deepEqual(unexpected, []);
});
