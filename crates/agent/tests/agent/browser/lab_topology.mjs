// The lab's page runs protocols on generated topologies and on edge lists, and draws the traffic of their links.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { assertNoErrors, open, shot, until, violations } from "./browser.mjs";
import { jsonLines, lab } from "./bruit.mjs";
import { openSettings, readPanes, seek, waitForRuns } from "./lab_helpers.mjs";

let server, browser;
before(async () => {
  server = await lab();
  browser = await open({ fullFrameRate: true });
});
afterEach(() => browser.closePages());
after(async () => {
  await browser?.close();
  await server?.stop();
});

const upload = (page, text) =>
  page.setInputFiles("#topology-file", { name: "edges.csv", mimeType: "text/csv", buffer: Buffer.from(text) });

async function waitForBanner(page, pattern) {
  const banner = () => page.locator("#banner").textContent();
  await until(async () => pattern.test(await banner()), banner);
}

test("each model has its layout, and the run and the traffic of its links match the command line", async () => {
  const page = await browser.visit(`${server.page}/?setup=rumor:exchange=push-pull&nodes=64&at=0`);
  await openSettings(page);
  for (const [model, layout] of Object.entries({
    ring: "circle",
    grid: "grid",
    "small-world": "circle",
    "scale-free": "graph",
  })) {
    await page.selectOption("#topology", model);
    await waitForRuns(page);
    assert.match(page.url(), new RegExp(`topology=${model}`));
    await seek(page, 0);
    assert.equal((await readPanes(page))[0].busiestLink, 0);
    await seek(page);
    const [pane] = await readPanes(page);
    const [, ...command] = (await page.locator(".command").textContent()).split(" ");
    const { hash, messages_per_link: traffic } = jsonLines(...command, "--step").pop();
    assert.deepEqual([pane.layout, pane.busiestLink, await page.locator(".hash").textContent()], [layout, traffic.max, hash]);
    assert.match(pane.outcome, new RegExp(`links ${pane.edges} messages/link ${traffic.mean.toFixed(1)}, max ${traffic.max} `));
    await shot(page, `lab-${model}`);
  }
  assertNoErrors(page);
});

test("an edge list sets the nodes, and a disconnected one is reported and still runs", async () => {
  const page = await browser.visit(`${server.page}/?setup=antientropy&at=0`);
  await openSettings(page);
  await page.selectOption("#topology", "file");
  await waitForBanner(page, /^choose an edge list/);
  await upload(page, "\uFEFFsource;target\r\nOslo;Bonn\r\nBonn;Bern\r\nBern;Oslo\r\nLima;Quito\r\n");
  await waitForRuns(page);
  await seek(page);
  const [pane] = await readPanes(page);
  assert.deepEqual([pane.i, pane.s, pane.edges, pane.layout], [3, 2, 4, "graph"]);
  assert.match(pane.outcome, /disconnected 2 components/);
  assert.equal(await page.locator("#summary").textContent(), "5 nodes, seed 1");
  assert.deepEqual(await violations(page), []);
  assertNoErrors(page);
});

test("an edge list that is malformed or too large is refused with the cause", async () => {
  const page = await browser.visit(`${server.page}/?topology=file`);
  await upload(page, "a b\nb c\n<b>\n");
  await waitForBanner(page, /^topology: line 3: .* only "<b>"/);
  await upload(page, Array.from({ length: 2_000 }, (_, i) => `${i} ${i + 1} ${"0".repeat(40)}\n`).join(""));
  await waitForBanner(page, /has 2001 nodes, but the page draws at most 2000/);
  const oversized = "1 2\n".repeat(2 ** 18) + "\n";
  await upload(page, oversized);
  await waitForBanner(page, /larger than the limit of 1 MiB/);
  const response = await fetch(`${server.page}/v1/lab/run?topology=file`, { method: "POST", body: oversized });
  assert.equal(response.status, 413);
});
