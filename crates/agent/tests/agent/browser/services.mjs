// The services view of an agent's page.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import { command, freePort, json } from "./bruit.mjs";
import { assertNoErrors, illustrate, shot } from "./browser.mjs";
import { assertPresentable, elementCount, fixture, MARKUP, MAX_ELEMENTS, rowIds, untilRows, untilText } from "./dashboard.mjs";

const VIEW = "#view-services";

const { browser, here, start } = await fixture();
let first;

before(async () => {
  first = await start("a");
});

test("the view follows registrations, failures and crashes", async () => {
  const second = await start("b", "--join", json(here, "info", "--agent", "a").bound);
  const page = await browser.visit(first.page);
  await page.click("nav >> text=Services");
  await untilText(page, VIEW, /No services[^]*bruit service add/);
  const service = (node, ...args) => command(here, "service", ...args, "--agent", node);
  service("a", "add", "api", "--port", "9000");
  service("a", "add", "web", "--port", "8080", "--check-ttl", "1h");
  service("a", "fail", "web", "--reason", MARKUP);
  service("b", "add", "web", "--port", "8081", "--tag", `note=${MARKUP}`);
  await untilText(page, VIEW, /2 services, 3 instances[^]*web\s+degraded\s+1 of 2\s+note=<img.*\s+api\s+passing\s+1 of 1/);
  await shot(page, "services");
  await page.getByRole("searchbox").fill("NOTE=<img");
  await untilRows(page, ["web"]);

  await page.click("tr[data-id=web] td");
  await untilText(page, VIEW, /failing\s+127.0.0.1:8080\s+<img src=x[^]*passing\s+127.0.0.1:8081\s+note=<img src=x/);
  assert.equal(new URL(page.url()).hash, "#services?service=web");
  service("a", "add", "web", "--id", MARKUP, "--address", "web-2.example.org", "--port", "80", "--weight", "5", "--tag", "canary");
  await untilText(page, VIEW, /<img src=x[^]*passing\s+web-2.example.org:80\s+weight 5\s+canary\s/);
  await assertPresentable(page);
  await shot(page, "service-instances");
  service("a", "rm", MARKUP);
  await second.stop();
  await untilText(page, `${VIEW} tr[data-id=b]`, /^b\s+dead\s[^]*the node is/);
  await page.goBack();
  await untilText(page, VIEW, /web\s+failing\s+0 of 2/);
  assertNoErrors(page);
});

test("the manual's screenshot is captured", async () => {
  const cluster = {
    "web-1": { web: 8080, api: 9000, metrics: 9100 },
    "web-2": { web: 8080, api: 9000, metrics: 9100 },
    "web-3": { web: 8080, api: 9000, metrics: 9100 },
    "db-1": { postgres: 5432, redis: 6379, mailer: 2525, metrics: 9100 },
  };
  const seed = `127.0.0.1:${freePort()}`;
  const agents = [];
  for (const [node, services] of Object.entries(cluster)) {
    agents.push(await start(node, agents.length === 0 ? "--bind" : "--join", seed, "--tag", `role=${node.split("-")[0]}`));
    for (const [name, port] of Object.entries(services)) {
      command(here, "service", "add", name, "--port", String(port), "--check-ttl", "1h", "--agent", node);
      command(here, "service", "pass", name, "--agent", node);
    }
  }
  const page = await browser.visit(agents[0].page, { viewport: { width: 1280, height: 404 } });
  await untilText(page, "tr[data-id=db-1]", /4 passing/);
  command(here, "service", "fail", "mailer", "--reason", "the queue is full", "--agent", "db-1");
  command(here, "service", "fail", "api", "--reason", "HTTP 503", "--agent", "web-2");
  await untilText(page, "#failures", /mailer\s+failing[^]*api\s+degraded\s+2 of 3/);
  await untilText(page, ".latest", /HTTP 503/);
  await untilText(page, ".top", /4 alive[^]*healthy/);
  await illustrate(page, "dashboard");
  await Promise.all(agents.map(({ stop }) => stop()));
});

test("10,000 services or instances are paged, with failures first", async () => {
  const numbers = Array.from({ length: 10_000 }, (_, i) => i);
  const counts = (failing) => ({ passing: 1 - failing, warning: 0, failing, draining: 0 });
  const services = numbers.map((i) => ({ name: `s${i}`, instances: counts(i === 7_000 ? 1 : 0) }));
  const instances = numbers.map((i) => {
    const health = i === 1_234 ? { status: "draining", healthy: false } : { status: "passing", healthy: true };
    return { service: "s7000", id: "s7000", weight: 1, node: `node-${i}`, address: `fd00::${i}`, port: 80, tags: { rack: `r${i % 40}` }, ...health };
  });
  const prepare = async (page) => {
    await page.route("**/v1/overview/services", (route) => route.fulfill({ json: { stale: false, services } }));
    await page.route("**/v1/services/s7000*", (route) => route.fulfill({ json: { stale: true, instances } }));
  };
  const page = await browser.visit(`${first.page}/#services`, { prepare });
  await untilText(page, `${VIEW} .pager`, /1–50 of 10,000/);
  assert.deepEqual((await rowIds(page)).slice(0, 3), ["s7000", "s0", "s1"]);
  await page.click(`${VIEW} >> text=s7000`);
  await untilText(page, VIEW, /9,999 of 10,000 passing[^]*Stale[^]*node-1234\s+draining\s+\[fd00::1234\]:80/);
  await shot(page, "service-many");
  await page.click(`${VIEW} >> text=Next`);
  await untilText(page, `${VIEW} .pager`, /51–100 of 10,000/);
  assert.ok((await elementCount(page)) < MAX_ELEMENTS, `${await elementCount(page)} elements`);
  await page.getByRole("searchbox").fill("RACK=r39 ::99");
  await untilRows(page, ["node-999", "node-9919", "node-9959", "node-9999"]);
  assertNoErrors(page);
});

test("an agent that is not synced is unavailable rather than empty", async () => {
  const alone = await start("c", "--join", `127.0.0.1:${freePort()}`);
  await untilText(await browser.visit(`${alone.page}/#services`), VIEW, /Unavailable[^]*No seed [^]* has answered/);
});

test("a service whose name a browser removes from a path is shown", async () => {
  for (const name of ["..", "other"]) command(here, "service", "add", name, "--verbatim", "--port", "7000", "--agent", "a");
  const page = await browser.visit(`${first.page}/#services?service=..`);
  await untilText(page, VIEW, /1 of 1 passing[^]*127.0.0.1:7000/);
  assertNoErrors(page);
});
