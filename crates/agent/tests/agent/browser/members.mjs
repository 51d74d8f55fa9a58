// The member table, the health checks and the connection banner of an agent's page.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import { command, demo, freePort, json } from "./bruit.mjs";
import { assertNoErrors, nodes, shot, until } from "./browser.mjs";
import {
  assertPresentable, elementCount, fixture, focusedText, MARKUP, MAX_ELEMENTS, rowIds, tabTo, untilEqual, untilRows, untilText,
} from "./dashboard.mjs";

const HOSTILE = `${MARKUP} a/b#c?d%2F&e`;
const DETAILS = "#view-members .details";

const { browser, here, start } = await fixture();
let first;

before(async () => {
  first = await start("web-2", "--tag", "role=web", "--http-auth", "off");
  const join = ["--join", json(here, "info", "--agent", "web-2").bound];
  await start("web-10", "--tag", "role=web", "--tag", "zone=b", ...join);
  await start("db", "--tag", "role=db", ...join);
});

test("the page opens on the members, and the URL holds the order, filter and selection", async () => {
  const page = await browser.visit(first.page);
  await untilRows(page, ["db", "web-2", "web-10"]);
  assert.equal(await page.isVisible("nav >> text=Suspicions"), false);
  await page.click("th >> text=Name");
  await page.locator("th[aria-sort=ascending]", { hasText: "Name" }).getByRole("link").click();
  await untilRows(page, ["web-10", "web-2", "db"]);
  await page.getByRole("searchbox").pressSequentially("ROLE=web");
  await untilRows(page, ["web-10", "web-2"]);
  await until(() => page.url().endsWith("ROLE%3Dweb"), "the filter in the URL");
  command(here, "state", "set", "build", MARKUP, "--agent", "web-10");
  await page.click("tr[data-id=web-10] td");
  await untilText(page, DETAILS, /zone=b[^]*build\s+<img src=x/);
  assert.equal(new URL(page.url()).hash, "#members?sort=-name&q=ROLE%3Dweb&member=web-10");

  await page.reload();
  await untilRows(page, ["web-10", "web-2"]);
  await untilText(page, DETAILS, /^web-10/);
  await page.goBack();
  await page.locator(DETAILS).waitFor({ state: "hidden" });
  // Typing made a single history entry.
  await page.goBack();
  await untilRows(page, ["web-10", "web-2", "db"]);
  assert.equal(await page.getByRole("searchbox").inputValue(), "");
  await page.goForward();
  await untilRows(page, ["web-10", "web-2"]);
  assertNoErrors(page);
});

test("invalid parameters are ignored, and an unknown member is reported", async () => {
  const page = await browser.visit(`${first.page}/#constructor?sort=__proto__&page=-3&member=nobody&x=%`);
  await untilRows(page, ["db", "web-2", "web-10"]);
  await untilText(page, DETAILS, /no member with this name/);
  assertNoErrors(page);
});

test("the table works with the keyboard alone, and an update keeps the focus", async () => {
  const page = await browser.visit(`${first.page}/#members?sort=tags`);
  await untilRows(page, ["db", "web-2", "web-10"]);
  await tabTo(page, "db");
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await untilText(page, DETAILS, /^web-2/);
  await page.keyboard.press("Tab");
  assert.equal(await focusedText(page), "Close the details");
  await page.keyboard.press("Escape");
  await untilEqual(() => focusedText(page), "web-2");
  const headers = { "content-type": "application/json" };
  await fetch(`${first.page}/v1/tags`, { method: "PATCH", headers, body: JSON.stringify({ app: "shop" }) });
  await untilRows(page, ["web-2", "db", "web-10"]);
  assert.equal(await focusedText(page), "web-2");
  assertNoErrors(page);
});

test("a crashed member moves to the top with its explanation, and its name and tags stay text", async () => {
  const page = await browser.visit(first.page);
  const join = ["--join", json(here, "info", "--agent", "web-2").bound];
  const victim = await start(`z ${HOSTILE}`, "--tag", `__proto__=${MARKUP}\u202e`, ...join);
  await untilRows(page, ["db", "web-2", "web-10", `z ${HOSTILE}`]);
  await page.click("tbody tr:last-child a");
  await untilText(page, DETAILS, /Generation \d+/);
  await victim.stop();
  await untilText(page, DETAILS, /Why it is dead[^]*raised the suspicion[^]*\d m?s\s+(declared )?dead/);
  const printed = command(here, "why", `z ${HOSTILE}`, "--agent", "web-2");
  const steps = await page.locator(`${DETAILS} .steps li > :last-child`).allTextContents();
  assert.ok(steps.length > 0 && steps.every((step) => printed.includes(step)), `${steps.join("\n")}\n${printed}`);
  await untilRows(page, [`z ${HOSTILE}`, "db", "web-2", "web-10"]);
  assert.equal(await page.textContent(`${DETAILS} h2`), `z ${HOSTILE}`);
  assert.equal(await page.textContent(`${DETAILS} .tags`), `__proto__=${MARKUP}\\u{202e}`);
  assert.equal(await page.locator("main img").count(), 0);
  await shot(page, "members");
  await assertPresentable(page);
  await page.click(".segments >> text=dead");
  await untilRows(page, [`z ${HOSTILE}`]);
  assertNoErrors(page);
});

test("a member's details list its services, and hide internal keys but not a user's key with such a name", async () => {
  command(here, "service", "add", "postgres", "--port", "5432", "--agent", "db");
  command(here, "state", "set", "ring", "gold", "--agent", "db");
  const page = await browser.visit(`${first.page}/#members?member=db`);
  await untilText(page, DETAILS, /Services\s+postgres[^]*ring\s+gold/);
  assert.deepEqual(await page.locator(".state-values tbody th").allTextContents(), ["ring"]);
  await shot(page, "member-details");
  await page.click(`${DETAILS} .instances >> text=postgres`);
  await untilText(page, "#view-services", /Services \/ postgres/);
  assertNoErrors(page);
});

test("the explanation is the agent's report, in order and as text", async () => {
  const steps = [{ offset_ms: -200, text: "before" }, { offset_ms: 1_500, text: "after" }];
  const report = { summary: "summary", findings: [MARKUP], heading: "heading", steps, notes: ["note"] };
  const prepare = (page) => page.route("**/why", (route) => route.fulfill({ json: { phi: null, report } }));
  const page = await browser.visit(`${first.page}/#members?member=db`, { prepare });
  await untilText(page, `${DETAILS} [data-id=why]`, /summary\s+<img .*\s+heading\s+−200 ms\s+before\s+\+1.5 s\s+after\s+note$/);
  assertNoErrors(page);
});

test("a failing health check is shown on every view with its cause and remedy, until it passes", async () => {
  const seed = `127.0.0.1:${freePort()}`;
  const page = await browser.visit((await start("lonely", "--join", seed)).page);
  await untilText(page, "#health [data-id=joined] .cause", new RegExp(`No seed \\(${seed}\\) has answered`));
  await untilText(page, "#health [data-id=joined] .remedy", /Check that other agents are running/);
  await untilText(page, "#health-summary", /not ready/);
  await assertPresentable(page);
  await page.click("nav >> text=Cluster");
  await nodes(page, 1);
  assert.ok(await page.isVisible("#health"));
  await start("seed", "--bind", seed);
  await untilText(page, "#health-summary", /healthy/);
  await page.locator("#health").waitFor({ state: "hidden" });
  assertNoErrors(page);
});

test("a frozen agent is reported with the age of the data, which stays visible", async () => {
  const frozen = await start("frozen");
  const page = await browser.visit(frozen.page);
  await untilRows(page, ["frozen"]);
  await untilText(page, "#health-summary", /healthy/);
  frozen.signal("SIGSTOP");
  await untilText(page, "#banner", /not responding.+The data is (\d\d s|\d+ min.*) old/);
  await untilText(page, "#health-summary", /health unknown/);
  assert.deepEqual(await rowIds(page), ["frozen"]);
  frozen.signal("SIGCONT");
  await page.locator("#banner").waitFor({ state: "hidden" });
});

test("with partial membership, the page requests nothing that needs all members", async () => {
  const page = await browser.visit(`${(await start("partial", "--membership", "partial")).page}/#members?member=partial`);
  await untilText(page, DETAILS, /no record of a suspicion[^]*Not available with partial membership/);
  assert.deepEqual(await page.locator("nav a:visible").allTextContents(), ["Members", "Cluster", "Charts"]);
  await page.evaluate(() => (location.hash = "#kv"));
  await untilText(page, "#view-kv", /unavailable\s+It needs full membership/);
  assertNoErrors(page);
});

test("a read-only agent's charts open on the last minute, without a curve of infection", async () => {
  const page = await browser.visit(`${(await start("charts", "--http-auth", "read-only")).page}/#charts`);
  await untilText(page, "#view-charts", /Packets per second/);
  command(here, "event", "deploy", "--agent", "charts");
  await page.click("nav >> text=Cluster");
  await untilText(page, "#view-cluster", /deploy/);
  await page.click("nav >> text=Charts");
  // The text of a view that is still hidden includes its hidden parts.
  await page.locator("#view-charts").waitFor();
  assert.equal(await page.innerText("#view-charts [aria-pressed=true]"), "1 min");
  assert.doesNotMatch(await page.innerText("#view-charts"), /infect|This event/);
  await shot(page, "agent-charts");
  assertNoErrors(page);
});

test("2,000 members need a bounded number of elements and requests", async () => {
  const members = Array.from({ length: 2_000 }, (_, i) => ({
    name: `node-${i}`,
    status: i === 1_234 ? "dead" : "alive",
    addresses: [`10.0.${i >> 8}.${i & 255}:7946`],
    tags: { role: "web", rack: `r${i % 40}` },
    incarnation: 0,
    since_ms: i * 1_000,
  }));
  let requests = 0;
  const prepare = (page) =>
    page.route("**/v1/members", (route) => {
      requests += 1;
      return route.fulfill({ json: members });
    });
  const started = Date.now();
  const page = await browser.visit(first.page, { prepare });
  await untilText(page, "#view-members .pager", /1–50 of 2,000/);
  assert.deepEqual((await rowIds(page)).slice(0, 3), ["node-1234", "node-0", "node-1"]);
  await page.click("#view-members >> text=Next");
  await untilText(page, "#view-members .pager", /51–100 of 2,000/);
  assert.ok((await elementCount(page)) < MAX_ELEMENTS, `${await elementCount(page)} elements`);
  for (let i = 0; i < 20; i++) command(here, "tags", "--set", `step=${i}`, "--agent", "db");
  await page.getByRole("searchbox").pressSequentially("rack=r39 10.0.7.");
  await untilRows(page, [1799, 1839, 1879, 1919, 1959, 1999].map((i) => `node-${i}`));
  assert.ok(requests <= 1 + (Date.now() - started) / 1_000, `${requests} requests, which is more than one per second`);
  assertNoErrors(page);
});

test("the demo has no dashboard, and keeps the selected node in the URL", async (t) => {
  const running = await demo("--play", "--nodes", "3");
  t.after(running.stop);
  const page = await browser.visit(`${running.page}/#members`);
  await nodes(page, 3);
  assert.deepEqual(await page.locator("nav a:visible").allTextContents(), ["Cluster", "Exchange", "Suspicions", "Charts"]);
  assert.equal(await page.isVisible("#health-summary"), false);
  await page.click("[data-node=n2] .hit");
  await untilEqual(() => new URL(page.url()).hash, "#cluster?node=n2");
  await page.reload();
  await untilText(page, "#panel h2", /n2/);
  await page.goBack();
  await page.locator("#panel").waitFor({ state: "hidden" });
  assertNoErrors(page);
});
