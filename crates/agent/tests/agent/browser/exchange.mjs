// The exchange view matches the trace from the API and the command line.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { agent, command, demo, freePort, json, machine } from "./bruit.mjs";
import { open, assertNoErrors, shot, until } from "./browser.mjs";

let browser;
before(async () => (browser = await open()));
after(() => browser?.close());

/** Returns the lines of each message card. */
const cards = (page) =>
  page.evaluate(() => {
    const lines = (name) =>
      [...document.querySelectorAll(`[data-message="${name}"] [data-line]`)].map((line) => line.getAttribute("data-line"));
    return { syn: lines("syn"), ack: lines("ack"), ack2: lines("ack2") };
  });

/** More state than can be piggybacked on the packets of a join, so that an exchange must transfer the rest. */
const VALUES = Array.from({ length: 40 }, (_, i) => [`key-${i}`, "x".repeat(400)]);

/** Requests the latest exchange of a node, waits until it is shown, and returns the API's response. */
async function last(page, at) {
  await page.selectOption("#exchange-at", at);
  const answered = page.waitForResponse((answer) => answer.url().includes("/v1/trace"));
  await page.click("text=Show latest");
  const { syn, ack, ack2 } = await (await answered).json();
  await until(
    async () => isDeepStrictEqual(await cards(page), { syn, ack, ack2 }),
    async () => `${JSON.stringify({ syn, ack, ack2 })} was expected, but the page shows ${JSON.stringify(await cards(page))}`,
  );
  return { syn, ack, ack2 };
}

test("the cards on an agent's page match `bruit state trace`", async () => {
  const here = machine();
  const a = await agent(here, "a", freePort());
  let b;
  try {
    for (const [key, value] of VALUES) command(here, "state", "set", key, value);
    const at = json(here, "info", "--agent", "a").bound;
    b = await agent(here, "b", freePort(), "--join", at);
    const traced = () =>
      ["a", "b"].find((name) => {
        try {
          return json(here, "state", "trace", "--agent", name);
        } catch {
          return false;
        }
      });
    await until(async () => traced() !== undefined, "an exchange");
    const tracedAt = traced();
    const page = await browser.visit(`${tracedAt === "a" ? a.page : b.page}/#exchange`);
    const printed = () => {
      const { syn, ack, ack2 } = json(here, "state", "trace", "--agent", tracedAt);
      return { syn, ack, ack2 };
    };
    // The agents may start another exchange between the two reads.
    await until(
      async () => isDeepStrictEqual(await last(page, tracedAt), printed()),
      () => JSON.stringify(printed()),
    );
    assert.ok((await cards(page)).ack2.length + (await cards(page)).ack.length > 0);
    assert.equal(await page.locator("#controls").isVisible(), false, "an agent's page has no fault injection controls");
    assertNoErrors(page);
  } finally {
    await b?.stop();
    await a.stop();
    here.clear();
  }
});

test("the demo's cards match /v1/trace, differences are highlighted, and the next exchange can be captured", async () => {
  const running = await demo("--play");
  try {
    const page = await browser.visit(`${running.page}/#exchange`);
    await until(async () => (await page.locator("#exchange-at option").count()) === 24, "24 nodes in the selector");
    const at = await page.locator("#exchange-at option").first().textContent();
    const write = async (i) =>
      page.evaluate(
        ([at, i]) =>
          fetch(`/v1/state/keys/key-${i}?at=${at}`, {
            method: "PUT",
            headers: { "content-type": "application/json" },
            body: JSON.stringify({ value: "x".repeat(400) }),
          }).then((answer) => answer.status),
        [at, i],
      );
    for (let i = 0; i < 40; i++) assert.equal(await write(i), 200);
    await page.evaluate(
      (at) =>
        fetch("/v1/demo/restart", {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ node: at }),
        }),
      await page.locator("#exchange-at option").last().textContent(),
    );
    await until(async () => (await page.locator(".message").count()) === 3, "an exchange on the stream");
    const peer = (await page.locator(`[data-message="syn"] .way`).textContent()).split(" → ")[0];
    assert.ok((await last(page, peer)).syn.length > 0);
    const sizes = await page.locator(".message .bytes").allTextContents();
    assert.ok(
      sizes.every((size) => /^\d+(\.\d)? k?B$/.test(size)),
      sizes.join(),
    );
    assert.ok((await page.locator(".message .lit").count()) > 0, "differences are highlighted");
    await shot(page, "exchange");
    await page.selectOption("#exchange-at", "n7");
    await page.click("text=Capture next");
    const title = page.locator("#view-exchange .lead");
    await until(
      async () => /^n7 with n\d+ at \d\d:\d\d:\d\d: the state of \d+ nodes? differed$/.test(await title.textContent()),
      () => title.textContent(),
    );
    assertNoErrors(page);
  } finally {
    await running.stop();
  }
});

test("an exchange has the time at which it took place", async (t) => {
  const running = await demo("--play", "--nodes", "3");
  t.after(running.stop);
  const json = { with: "n2", syn: ["n1:1:1"], ack: [], ack2: [], bytes: [9, 1, 1], at_ms: new Date(2020, 0, 1, 1, 2, 3).getTime() };
  const prepare = (page) => page.route("**/v1/trace*", (route) => route.fulfill({ json }));
  const page = await browser.visit(`${running.page}/#exchange`, { prepare });
  await page.getByText("n1 with n2 at 01:02:03: ").waitFor();
  await page.click("text=Capture next");
  // The second request follows the response to the first, which has the old exchange.
  for (let i = 0; i < 2; i++) await page.waitForRequest("**/v1/trace*");
  Object.assign(json, { with: "n3", at_ms: Date.now() + 1_000 });
  await page.getByText("n1 with n3 at ").waitFor();
});
