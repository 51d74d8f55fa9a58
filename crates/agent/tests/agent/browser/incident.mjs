// What an agent's page shows during and after an incident.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { before, test } from "node:test";
import { command, json } from "./bruit.mjs";
import { assertNoErrors, shot, until } from "./browser.mjs";
import { assertPresentable, fixture, MARKUP, untilEqual, untilRows, untilText } from "./dashboard.mjs";

const DETAILS = "#view-members .details";

const { browser, here, start } = await fixture();
const service = (node, ...args) => command(here, "service", ...args, "--agent", node);
let first, second;

before(async () => {
  first = await start("a");
  second = await start("b", "--join", json(here, "info", "--agent", "a").bound);
  service("b", "add", "billing", "--port", "9000", "--check-ttl", "1h");
  service("b", "pass", "billing");
});

test("a failing service shows in the header and on its member's row, one click from its reason", async () => {
  const page = await browser.visit(first.page);
  await untilText(page, "tr[data-id=b]", /1 passing/);
  await page.locator("#failures").waitFor({ state: "hidden" });
  service("b", "fail", "billing", "--reason", MARKUP);
  await untilText(page, "#failures", /billing\s+failing\s+0 of 1/);
  await untilText(page, "tr[data-id=b]", /1 failing\s+billing/);
  await untilRows(page, ["b", "a"]);
  await untilEqual(() => page.title(), "⚠ a · bruit");
  await assertPresentable(page);
  await page.click("tr[data-id=b] >> text=billing");
  await untilText(page, `${DETAILS} [data-id=services]`, /billing\s+failing\s+<img src=x[^]*bruit service ls --checks on b/);
  await page.click("#failures >> text=billing");
  await untilText(page, "#view-services", /failing\s+127.0.0.1:9000\s+<img src=x[^]*bruit service ls/);
  service("b", "pass", "billing");
  await page.locator("#failures").waitFor({ state: "hidden" });
  assertNoErrors(page);
});

test("a local check shows its target, output and time of change, whatever the browser's clock says", async (t) => {
  const server = createServer((_, response) => response.writeHead(503).end(`pool exhausted\n${MARKUP}`)).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const target = `http://127.0.0.1:${server.address().port}/health`;
  service("a", "add", "api", "--port", "80", "--check-http", `${target}?token=hunter2`);
  const prepare = (page) => page.addInitScript("{ const { now } = Date; Date.now = () => now() + 86_400_000; }");
  const page = await browser.visit(`${first.page}/#services?service=api`, { prepare });
  const check = new RegExp(`failing for \\d+ (s|min).*, since \\d{4}-.*\\s+HTTP ${target}[^]*pool exhausted\\s+<img src=x`);
  await untilText(page, "#view-services", check);
  await page.click("#view-services tbody a");
  await untilText(page, DETAILS, check);
  assert.doesNotMatch(await page.innerText(DETAILS), /billing/);
  assert.doesNotMatch(await page.content(), /hunter2/);
  await shot(page, "checks");
  await assertPresentable(page);
  service("a", "rm", "api");
  assertNoErrors(page);
});

test("a page that is opened afterwards shows what happened, despite a flapping instance", async () => {
  for (let i = 0; i < 10; i++) {
    service("a", "add", "flaky", "--port", "80");
    service("a", "rm", "flaky");
  }
  await second.stop();
  await until(async () => (await (await fetch(`${first.page}/v1/members/b`)).json()).status === "dead", "the death of b");
  const page = await browser.visit(first.page);
  await untilText(page, ".latest", /^b dead[^]*^b suspect/m);
  assert.equal(await page.locator(".latest li", { hasText: "flaky" }).count(), 3);
  await page.click("#failures [data-id=members] a");
  await untilText(page, DETAILS, /Why it is dead[^]*Recent changes[^]*billing on b dead/);
  await page.click("nav >> text=Changes");
  await untilText(page, "#view-changes", /10 earlier changes not kept[^]*billing on b\s+failing was passing\s+<img src=x/);
  await assertPresentable(page);
  await page.getByRole("searchbox").fill("flaky");
  await untilEqual(() => page.locator("#view-changes tbody tr").count(), 10);
  assertNoErrors(page);
});

test("the header names the worst of many failures, and does not pass an error off as health", async () => {
  const numbers = Array.from({ length: 2_000 }, (_, i) => i);
  const counts = (passing) => ({ passing, warning: 0, failing: 1, draining: 0 });
  const services = numbers.map((i) => ({ name: `s${i}`, instances: counts(i === 700 ? 0 : 1) }));
  const members = numbers.map((i) => ({ name: `n${i}`, status: "dead", instances: counts(0), failing_services: [] }));
  let response = { json: { members, services, stale: false } };
  const prepare = (page) => page.route("**/v1/overview", (route) => route.fulfill(response));
  const page = await browser.visit(first.page, { prepare });
  await untilText(page, "#failures", /\+1,996 dead\s+services\s+s700\s+failing[^]*\+1,996 degraded/);
  response = { status: 503, json: { code: "busy", detail: "the agent is busy" } };
  await page.reload();
  await untilText(page, "#failures", /Unavailable. The agent is busy/);
});
