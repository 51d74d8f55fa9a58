// Each preset of the lab's page shows what its explanation claims. The page can be used by keyboard alone.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import { assertNoErrors, open, PHONE, shot, violations } from "./browser.mjs";
import { lab } from "./bruit.mjs";
import { nextFrame, press, readPanes, seek, waitForRuns } from "./lab_helpers.mjs";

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

/** Returns the number that precedes or follows a phrase in a pane's outcome. */
const figure = ({ outcome }, pattern) => Number(pattern.exec(outcome)[1]);
const messages = (pane) => figure(pane, /messages\/node ([\d.]+)/);
const t99 = (pane) => figure(pane, /99% reached cycle ([\d.]+)/);

/** Returns the panes at a cycle, or at the end of the runs. */
async function panesAt(page, cycle) {
  await seek(page, cycle);
  return readPanes(page);
}

const LAPTOP = { width: 1366, height: 768 };

/** Returns the rectangles of the elements that are displayed. */
const boxes = (page, selector) =>
  page.locator(`:is(${selector}):visible`).evaluateAll((all) => all.map((part) => part.getBoundingClientRect().toJSON()));

/** Asserts that nothing scrolls or is cut off, and that each drawing is larger than any text or chart. */
async function assertFitsWindow(page) {
  const clipped = await page.locator("html, .pane, .pane h2, .keys, .results, #summary, #rates").evaluateAll((all) => {
    const overflows = (part) => part.scrollHeight > part.clientHeight + 1 || part.scrollWidth > part.clientWidth + 1;
    return all.filter(overflows).map((part) => part.className || part.tagName);
  });
  assert.deepEqual(clipped, []);
  const others = await boxes(page, ".chart, .final, .keys, .notes, .versions, .message, #explanation, #controls, #rates figure");
  const largest = Math.max(...others.map(({ width, height }) => width * height));
  for (const { width, height } of await boxes(page, ".field-of-nodes")) {
    assert.ok(height >= 280 && width * height > largest, `a drawing has only ${width} by ${height} pixels`);
  }
}

/** Returns the labels of both axes of the first chart. */
const axisLabels = (page) => page.locator(".plot").first().locator(".axis text").allTextContents();

/** The number of panes and the check of each preset. `streams` holds the cycles of each run that the page requested. */
const PRESETS = {
  "why-gossip": [
    3,
    async (page) => {
      const [, earlyTree, earlyGossip] = await panesAt(page, 2);
      assert.ok(earlyTree.s < earlyGossip.s, "the tree is faster");
      const [mail, tree, gossip] = await panesAt(page);
      for (const pane of [mail, tree, gossip]) {
        assert.deepEqual([pane.down, figure(pane, /copies (\d+) of/)], [1, Math.floor(figure(pane, / of (\d+)/) / 2)]);
      }
      assert.deepEqual([mail.s, tree.s], [40, 40]);
      assert.ok(gossip.s <= 3 && messages(gossip) > 10 * Math.max(messages(mail), messages(tree)), gossip.outcome);
    },
  ],
  "direct-mail": [
    1,
    async (page) => {
      const [midway] = await panesAt(page, 3);
      assert.deepEqual([midway.r, midway.arrows, midway.down], [12, 12, 0]);
      const [end] = await panesAt(page);
      assert.deepEqual([end.s, end.r, end.arrows, end.down], [30, 30, 30, 1]);
    },
  ],
  tree: [
    3,
    async (page) => {
      for (const pane of await panesAt(page, 2.9)) {
        assert.deepEqual([pane.s, pane.down, pane.edges + pane.brokenEdges, pane.brokenEdges], [13, 1, 39, 4]);
      }
      for (const pane of await panesAt(page, 3)) assert.deepEqual([pane.s, pane.edges, pane.brokenEdges], [13, 38, 0]);
      const [none, ack, nak] = await panesAt(page);
      assert.deepEqual([none.s, ack.s, nak.s, ack.arrows, nak.arrows], [13, 0, 0, 38, 38]);
      assert.deepEqual(
        [none, ack, nak].map(({ sent }) => Object.keys(sent).join()),
        ["update", "update,ACK,digest", "update,NAK,digest"],
      );
      assert.ok(messages(ack) > 2 * messages(none) && messages(nak) > 2 * messages(none));
    },
  ],
  "push-pull": [
    3,
    async (page) => {
      const [pushing, pulling] = await panesAt(page, 3);
      assert.deepEqual(Object.keys(pushing.sent), ["update", "ACK"]);
      assert.ok(pulling.sent.request >= 2 * 30 && pulling.sent.request > 5 * pulling.sent.update, "most ask in vain");
      const [push, pull, both] = await panesAt(page);
      assert.deepEqual([push.s, pull.s, both.s, push.arrows, pull.arrows, pull.layout], [0, 0, 0, 29, 29, "infection"]);
      assert.ok(messages(push) < Math.min(messages(pull), messages(both)));
      assert.match((await page.locator("#rates h3").allInnerTexts()).join(), /^Few updates.*,Many updates/);
      assert.deepEqual(await page.locator("#rates li:has(mark) > :first-child").allInnerTexts(), ["push", "pull"]);
      const [few, many] = await boxes(page, "#rates li:nth-child(2) .request");
      assert.ok(few.width > 10 * many.width, "many updates share the requests");
      const [pushed, pulled] = await boxes(page, "#rates figure:last-child .update");
      assert.ok(pulled.width < pushed.width, "pull needs fewer copies");
      const [pushHalf, pullHalf, bothHalf] = [push, pull, both].map((pane) => figure(pane, /half reached cycle ([\d.]+)/));
      assert.ok(bothHalf < Math.min(pushHalf, pullHalf) && t99(both) < t99(pull));
    },
  ],
  "anti-entropy": [
    2,
    async (page, streams) => {
      const [rumor, antiEntropy] = await panesAt(page, 20);
      assert.ok(rumor.s > 0 && rumor.i === 0 && antiEntropy.s === 0);
      const [silent, busy] = (await streams()).map((cycles) => cycles.slice(20).map((cycle) => cycle.messages));
      assert.deepEqual(silent, Array(11).fill(0));
      assert.ok(busy.length === 11 && busy.every((count) => count > 90 && count < 110), String(busy));
      assert.deepEqual(await axisLabels(page), ["0", "100", "200", "300", "0", "5", "10", "15", "20", "25", "30"]);
    },
  ],
  topology: [
    3,
    async (page) => {
      const [ring, grid, smallWorld] = await panesAt(page);
      assert.deepEqual([ring.edges, ring.layout, grid.edges, grid.layout], [64, "circle", 112, "grid"]);
      assert.ok(t99(ring) > 2 * Math.max(t99(grid), t99(smallWorld)), [ring, grid, smallWorld].map(t99).join());
    },
  ],
  "syn-ack": [
    1,
    async (page) => {
      const lines = (selector) => page.locator(`${selector} [data-line]`).evaluateAll((all) => all.map((li) => li.dataset.line));
      const next = async () => {
        await page.getByRole("button", { name: "Next message" }).click();
        await nextFrame(page);
      };
      const node = (line) => line.split(":")[0];
      const version = (line) => Math.max(...line.match(/(?<=:)\d+/g).slice(1));
      const marked = (table, mark) => page.locator(".versions").nth(table).locator(`.${mark} td:first-child`).allInnerTexts();
      const rounds = [];
      const informed = new Set(["n1"]);
      for (let message = 0; message < 18; message++) {
        await next();
        const [, receiver, name] = /^(n\d) receives the (\w+) from/.exec(await page.locator(".story .lead").textContent());
        const step = ["SYN", "ACK", "ACK2"].indexOf(name);
        assert.equal(await page.locator(".message").count(), step + 1);
        const [syn, ack, ack2] = await Promise.all(["syn", "ack", "ack2"].map((name) => lines(`[data-message="${name}"]`)));
        const digests = new Map(syn.map((line) => [node(line), version(line)]));
        const requests = ack.filter((line) => !line.includes(" "));
        const newer = ack.filter((line) => line.includes(" "));
        assert.equal(digests.size, 5);
        for (const line of requests) assert.ok(version(line) < digests.get(node(line)), line);
        for (const line of newer) assert.ok(version(line) > digests.get(node(line)), line);
        const requested = requests.map(node).sort();
        if (name === "ACK2") assert.deepEqual(ack2.map(node).sort(), requested);
        assert.deepEqual(await marked(1, name === "ACK2" ? "changed" : "requested"), requested);
        assert.deepEqual(await marked(0, "changed"), newer.map(node).sort());
        for (const line of [[], newer, ack2][step]) {
          const [about, generation] = line.split(/[: ]/);
          const table = await page.locator(".versions", { hasText: `Table of ${receiver}` }).innerText();
          assert.match(table, new RegExp(`${about}\t${generation}\t\\d+ → ${version(line)}\t`));
          if (line.includes("load=5.2")) informed.add(receiver);
        }
        assert.equal((await readPanes(page))[0].i, informed.size);
        rounds.push(await page.locator(".round").innerText());
        await assertFitsWindow(page);
      }
      assert.equal(informed.size, 4);
      assert.match(rounds.join("\n"), /the live peer n[2-4], the seed n1 and the unreachable peer n5/);
    },
  ],
  swim: [
    1,
    async (page) => {
      const [suspecting] = await panesAt(page, 6);
      assert.ok(suspecting.i === 15 && suspecting.arrows > 8, JSON.stringify(suspecting));
      const [end] = await panesAt(page);
      assert.deepEqual([end.r, end.down], [15, 1]);
      const notes = await page.locator(".notes li").allTextContents();
      const order = [/crashes/, /pings/, /no ack and asks/, /suspects/, /dead/].map((kind) =>
        notes.findIndex((note) => kind.test(note)),
      );
      assert.ok(
        order.every((index, i) => index > (order[i - 1] ?? -1)),
        notes.join("\n"),
      );
    },
  ],
  overlay: [
    1,
    async (page, streams) => {
      const [intact] = await panesAt(page, 1);
      assert.ok(intact.r === 80 && intact.edges > 4.5 * 40 && intact.edges <= 5 * 40, String(intact.edges));
      const [failed] = await panesAt(page, 2);
      assert.ok(failed.down === 56 && failed.brokenEdges > failed.edges);
      const [healed] = await panesAt(page);
      assert.deepEqual([healed.r, healed.brokenEdges], [24, 0]);
      const sizes = (await streams())[0].map((cycle) => cycle.largest_component);
      assert.ok(sizes[1] === 80 && sizes[2] < 24 / 2 && sizes.at(-1) === 24, String(sizes));
    },
  ],
  average: [
    1,
    async (page, streams) => {
      const [[start], [end]] = [await panesAt(page, 0), await panesAt(page)];
      assert.deepEqual([start.s > 90, end.s, end.i, end.layout], [true, 0, 100, "estimates"]);
      const [cycles] = await streams();
      for (const cycle of [5, 10, 15, 20]) assert.ok(cycles[cycle].error < cycles[cycle - 5].error / 3, `cycle ${cycle}`);
      const { estimates, average } = cycles.at(-1);
      assert.ok(estimates.every((value, i) => i % 3 !== 2 || Math.abs(value / 1e6 / average - 1) < 0.01));
      assert.deepEqual((await axisLabels(page)).slice(0, 5), ["0.01%", "0.1%", "1%", "10%", "100%"]);
    },
  ],
};

/** Returns the cycles of a run. */
async function fetchCycles(url) {
  const lines = (await (await fetch(url)).text()).trim().split("\n");
  return lines.slice(1, -1).map((line) => JSON.parse(line));
}

for (const [index, [name, [panes, check]]] of Object.entries(PRESETS).entries()) {
  test(`${name}: the runs show what the explanation claims, on a screen and on a phone`, async () => {
    const urls = [];
    const prepare = (page) => page.on("request", (request) => request.url().includes("/v1/") && urls.push(request.url()));
    const page = await browser.visit(`${server.page}/?preset=${name}&at=0`, {
      prepare,
      viewport: LAPTOP,
      colorScheme: index % 2 ? "dark" : "light",
    });
    await waitForRuns(page, panes);
    const explanation = await page.locator("#explanation").textContent();
    assert.equal(explanation.match(/\.( |$)/g).length, 2, explanation);
    assert.deepEqual(await page.locator(".final h3").allInnerTexts(), Array(panes).fill("Final result"));
    assert.deepEqual(await page.locator(".field:visible > span").allInnerTexts(), ["Nodes", "Loss 0%"]);
    await check(page, () => Promise.all(urls.map(fetchCycles)));
    await assertFitsWindow(page);
    for (const legend of await page.locator(".kinds").all()) {
      const icons = await legend.locator("svg").evaluateAll((all) => all.flatMap((icon) => [icon.innerHTML, icon.style.color]));
      assert.ok(icons.length > 0 && new Set(icons).size === icons.length, "each kind has its own shape and colour");
    }
    for (const { outcome } of await readPanes(page)) assert.doesNotMatch(outcome, /\.\d{3}|NaN|undefined/);
    await shot(page, `lab-${name}`);
    await page.setViewportSize(PHONE);
    await nextFrame(page);
    assert.deepEqual(await violations(page), []);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page is too wide");
    await page.setViewportSize({ width: 390, height: 844 });
    await page.evaluate(() => scrollTo(0, 0));
    const [timeline] = await boxes(page, "#transport");
    for (const { bottom } of await boxes(page, ".field-of-nodes")) assert.ok(bottom <= timeline.top, `ends at ${bottom}`);
    assertNoErrors(page);
  });
}

test("the page opens on the first preset, and these tests and docs/gossip.md cover all presets", async () => {
  const page = await browser.visit(`${server.page}/`);
  await waitForRuns(page, 3);
  const links = await page.locator("#presets a").evaluateAll((all) => all.map((link) => link.getAttribute("href")));
  assert.deepEqual(
    links,
    Object.keys(PRESETS).map((name) => `?preset=${name}`),
  );
  assert.equal(await page.locator("#presets [aria-current]").getAttribute("href"), links[0]);
  const manual = readFileSync(new URL("../../../../../docs/gossip.md", import.meta.url), "utf8");
  assert.deepEqual(new Set(manual.match(/\?preset=[\w-]+/g)), new Set(links));
});

test("a preset is chosen, stepped through and changed by keyboard alone", async () => {
  const page = await browser.visit(`${server.page}/?preset=direct-mail&at=0`);
  const isFocused = (selector) => page.evaluate((selector) => document.activeElement.matches(selector), selector);
  async function tabTo(selector) {
    for (let presses = 0; !(await isFocused(selector)); presses++) {
      assert.ok(presses < 60, `Tab does not reach ${selector}`);
      await page.keyboard.press("Tab");
    }
  }
  const caption = () => page.locator(".story .lead").textContent();
  await tabTo('[href="?preset=syn-ack"]');
  await press(page, "Enter");
  await waitForRuns(page);
  assert.match(await caption(), /the SYN from/);
  await press(page, "ArrowRight");
  assert.match(await caption(), /the ACK from n1/);
  await tabTo(".story button:not(.quiet)");
  await press(page, " ");
  assert.match(await caption(), /the ACK from n2/, "the round has a second exchange");
  await press(page, " ");
  assert.match(await caption(), /the ACK2 from/);
  assert.match(page.url(), /\?preset=syn-ack&at=[\d.]+$/);

  await tabTo("#more");
  await press(page, "Enter");
  await tabTo("#seed");
  await page.keyboard.type("7");
  await press(page, "Tab");
  assert.ok(await isFocused("#latency"), "a change moved the focus");
  assert.match(page.url(), /\?setup=syn-ack%3Around%3Dcassandra&nodes=5&seed=7/);
  assert.match(await page.locator("#explanation").textContent(), /^Custom settings/);
  await waitForRuns(page);
  await tabTo("#transport input");
  await press(page, "End");
  assert.equal((await readPanes(page))[0].i, 4);
  await page.goBack();
  await waitForRuns(page);
  assert.equal(await page.locator("#presets [aria-current]").textContent(), "Direct mail");
  assertNoErrors(page);
});
