// No control of the lab's page offers a value that the server refuses.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { open } from "./browser.mjs";
import { lab } from "./bruit.mjs";
import { openSettings } from "./lab_helpers.mjs";

let server;
let browser;
before(async () => {
  server = await lab();
  browser = await open();
});
afterEach(() => browser.closePages());
after(async () => {
  await browser?.close();
  await server?.stop();
});

/** Runs in the page, and records its requests instead of sending them. */
function recordRequests() {
  window.requested = new Set();
  window.fetch = (url) => {
    window.requested.add(url);
    return Promise.reject(new Error("not sent"));
  };
}

async function visit(query) {
  const page = await browser.visit(`${server.page}/?${query}`, { prepare: (page) => page.addInitScript(recordRequests) });
  await openSettings(page);
  return page;
}

/** Runs in the page. Chooses each option and both ends of each range, every time starting from `query`. */
function tryControls({ query, selector }) {
  // The URL stays fixed, so that reading it again undoes a change.
  History.prototype.replaceState.call(history, null, "", `?${query}`);
  history.replaceState = history.pushState = () => {};
  const reset = () => dispatchEvent(new PopStateEvent("popstate"));
  reset();
  for (const { id, options, min, max } of document.querySelectorAll(selector)) {
    for (const value of options ? [...options].filter(({ selected }) => !selected).map(({ value }) => value) : [min, max]) {
      Object.assign(document.getElementById(id), { value }).dispatchEvent(new Event("change"));
      reset();
    }
  }
}

const choices = (page, id) => page.locator(`#${id} option`).evaluateAll((all) => all.map(({ value }) => value));

test("the server accepts every option and both ends of every range", async () => {
  const page = await visit("nodes=4");
  const selector = '[id^="setup-"]:not(#setup-protocol)';
  const variants = ["rumor:exchange=push-then-pull,copies=4,hops=3", "rumor:stop=coin", "tree:repair=ack", "tree:repair=nak"];
  for (const setup of [...(await choices(page, "setup-protocol")), ...variants]) {
    await page.evaluate(tryControls, { query: `setup=${setup}&nodes=4&horizon=1`, selector });
  }
  for (const query of ["setup=rumor", "setup=rumor&cut=3..8&crash=10@2", "setup=push-sum:topology=ring", "setup=syn-ack"]) {
    await page.evaluate(tryControls, { query: `${query}&nodes=4&horizon=1`, selector: "#controls .field [id], #loss" });
  }
  await page.evaluate(tryControls, { query: "preset=syn-ack", selector: "#nodes" });
  const urls = await page.evaluate(() => [...window.requested]);
  assert.ok(urls.length > 200, `only ${urls.length} runs`);
  for (const url of urls) {
    const response = await fetch(`${server.page}/${url}`);
    const text = await response.text();
    assert.ok(response.ok, `${decodeURIComponent(url)}: ${text}`);
  }
});

test("the sizes end where the server's limit is, and a larger cluster shrinks with a notice", async () => {
  const page = await visit("setup=antientropy&nodes=100000");
  const all = await choices(page, "nodes");
  await page.selectOption("#setup-items", "100");
  assert.equal(await page.innerText("#notice"), "Changed for items 100: nodes from 100000 to 10000.");
  await page.selectOption("#setup-protocol", "events");
  assert.match(await page.innerText("#notice"), /^Changed for events: nodes from 10000 to 1000\./);
  for (const setup of ["syn-ack", "swim-crash", "tree-repair", "overlay-healing", "events", "push:topology=grid"]) {
    await page.goto(`${server.page}/?setup=${setup}&nodes=4`);
    const { detail } = await (await fetch(`${server.page}/v1/lab/run?setup=${setup}&nodes=100000`)).json();
    const limit = Number(detail.match(/\d+/g).at(-1));
    assert.deepEqual(await choices(page, "nodes"), all.filter((size) => size <= limit), detail);
  }
});

test("a typed number beyond its range starts no run", async () => {
  const page = await visit("setup=tree&nodes=4");
  await page.fill("#setup-fan-out", "1");
  await page.press("#setup-fan-out", "Enter");
  assert.equal(await page.evaluate(() => window.requested.size), 1);
});
