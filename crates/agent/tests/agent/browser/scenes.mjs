// The demo's scenes: their captions, their layers, and the README's screenshot. The tests follow one run of the demo, in order.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { PHONE, assertNoErrors, illustrate, nodes, open, shot, until, violations } from "./browser.mjs";
import { untilEqual, untilText } from "./dashboard.mjs";

/** High enough for all controls, and wide enough that the event box and the legend cover no node. */
const README_SCREEN = { width: 1520, height: 1030 };
/** Keeps the screenshot within its size limit. The README shows it smaller still. */
const README_SCALE = 0.8;

let running, browser, page;
/** The story of each scene that the page has seen end. */
const stories = new Map();
const get = async (path) => (await fetch(`${running.page}${path}`)).json();
const result = async (step) => (await get("/v1/scenes")).find((scene) => scene.step === step);

before(async () => {
  browser = await open();
  running = await demo();
  // Loading the page during the join would compete for the processor, and could make that scene late.
  await until(() => result("join"), "the result of join");
  page = await browser.visit(running.page, { viewport: README_SCREEN, scale: README_SCALE });
  page.on("response", async (response) => {
    const { story } = response.url().endsWith("/story.json") ? await response.json().catch(() => ({})) : {};
    if (story?.result) stories.set(story.step, story);
  });
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

/** Returns the scene's name and the lines of the caption. */
const caption = (page) =>
  page.locator(".scene-caption").evaluate((box) => {
    const [title, text] = [...box.children].map((line) => line.textContent);
    return { step: box.dataset.scene, title, text };
  });

/** Waits until the caption satisfies `predicate`, and returns it. */
async function waitForCaption(page, predicate) {
  let shown;
  await until(async () => predicate((shown = await caption(page))), () => JSON.stringify(shown));
  return shown;
}

/** Plays a scene again with the keyboard, and returns its caption once that has the new result. */
async function replay(page, step) {
  await Promise.all([page.waitForResponse("**/v1/demo/play"), page.press(`button.scene[data-scene="${step}"]`, "Enter")]);
  await until(() => result(step), `the result of ${step}`);
  const { story } = await get("/story.json");
  return waitForCaption(page, (shown) => shown.step === step && shown.text === story.result);
}

/** Waits until the replay of an event has ended. Its label is the last line of the event box. */
const untilReplayed = () => untilText(page, "#caption", /forwarding ended after .+$/);

/** Opens a page whose `show` method makes a finished scene the current one, without playing it. */
async function visitSnapshot(options) {
  const json = { story: {}, sides: [] };
  const prepare = (page) => page.route("**/story.json", (route) => route.fulfill({ json }));
  const late = await browser.visit(running.page, { ...options, prepare });
  function show(story) {
    json.story = story;
    return waitForCaption(late, (shown) => shown.step === story.step);
  }
  return Object.assign(late, { show });
}

/** Returns the lines of the caption that are clipped, or extend beyond the caption or the screen. */
const clippedLines = (page) =>
  page.locator(".scene-caption > p").evaluateAll((lines) => {
    const isClipped = (line) =>
      line.scrollWidth > line.clientWidth ||
      line.parentElement.scrollHeight > line.parentElement.clientHeight ||
      line.getBoundingClientRect().right > innerWidth;
    return lines.filter(isClipped).map((line) => line.textContent);
  });

test("a running scene shows its full caption and what it is waiting for", async () => {
  const { step, title, text } = await waitForCaption(page, (shown) => shown.text?.startsWith("Waiting"));
  await until(() => result(step), `the result of ${step}`);
  assert.match(title, /^[A-Z]\w* \w+/);
  assert.equal(text, `Waiting until ${(await result(step)).goal}…`);
});

test("the caption follows the scenes until the demo becomes interactive", async () => {
  // Each wait has its own timeout, and all scenes together take three minutes.
  for (const step of (await get("/v1/picture")).steps) await until(() => result(step), `the result of ${step}`);
  await waitForCaption(page, ({ step }) => step === undefined);
  assert.match((await caption(page)).title, /under your control/);
  const steps = await page.locator("button.scene").evaluateAll((all) => all.map((button) => button.dataset.scene));
  assert.deepEqual(steps, (await get("/v1/scenes")).map(({ step }) => step));
});

test("only the event scene draws the event, and only the average scene draws the loads", async () => {
  const layers = async () => ({
    event: (await page.locator(".node .halo.removed, #caption > *").count()) > 0,
    average: (await page.textContent(".numbers")) !== "" || (await page.isVisible("#average")),
  });
  await untilEqual(layers, { event: false, average: false });
  for (const step of ["event", "average", "restart"]) {
    await replay(page, step);
    await untilEqual(layers, { event: step === "event", average: step === "average" });
  }
});

test("the event box names the origin once, and gives the same times as the scene", async () => {
  const { text } = await replay(page, "event");
  await untilReplayed();
  const timing = await page.getAttribute('button[data-scene="event"]', "title");
  const box = await page.locator("#caption").innerText();
  assert.equal(box.match(/from n1/g).length, 1, box);
  const [, delivery] = /last delivery after (.+)/.exec(box);
  const [, forwarding, unit] = /forwarding ended after ([\d.]+) (.+)/.exec(box);
  assert.match(timing, /\d m?s until every node has stopped forwarding the event$/);
  const { ms, seen } = await result("event");
  // The box rounds long times to tenths of seconds or to seconds.
  if (unit === "ms") assert.ok(Math.abs(forwarding - ms) <= 0.5, `${box}\n${timing}`);
  if (/[mµ]s$/.test(delivery)) assert.ok(seen.includes(`the last after ${delivery}`), `${box}\n${seen}`);
  if (/[mµ]s$/.test(delivery)) assert.ok(text.includes(`24 nodes in ${delivery}`), `${box}\n${text}`);
  assert.ok((await page.locator("#events").textContent()).includes(`reached 24 of 24 in ${delivery}`));
});

test("a write survives its writer's crash", async () => {
  assert.match((await replay(page, "write")).text, /^n17 was killed .+ all 23 survivors/);
  const { claim, seen } = await result("write");
  assert.match(claim, /key-value write survives its writer's crash/);
  assert.match(seen, /^n17 wrote .+ was killed; 23 of 23 survivors read it; n17 restarted empty and has it again$/);
  assert.equal((await result("write")).done, true);
});

test("a page that opens later shows every caption in full, without test limits", async () => {
  for (const { step } of await get("/v1/scenes")) {
    if (!stories.has(step)) await page.press(`button.scene[data-scene="${step}"]`, "Enter");
    await until(() => stories.has(step), `the story of ${step}`);
  }
  for (const [name, options] of [
    ["scenes-phone", { viewport: PHONE }],
    ["scenes-dark", { colorScheme: "dark" }],
  ]) {
    const late = await visitSnapshot(options);
    for (const scene of await get("/v1/scenes")) {
      const story = stories.get(scene.step);
      const { title, text } = await late.show(story);
      assert.ok(scene.done, JSON.stringify(scene));
      assert.deepEqual([title, text], [story.title, story.result]);
      assert.doesNotMatch(`${title} ${text}`, /limit|late:|entries|\d+ of \d+/i);
      assert.deepEqual(await clippedLines(late), []);
    }
    assert.ok(await late.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page is too wide");
    await shot(late, name);
    assertNoErrors(late);
    await late.context().close();
  }
});

test("the scenes have no accessibility violations", async () => assert.deepEqual(await violations(page), []));

test("the README screenshot is captured", async () => {
  await replay(page, "event");
  await untilReplayed();
  await nodes(page, 24, "alive");
  await untilEqual(() => page.locator(".node .halo.removed").count(), 24);
  await page.evaluate(() => document.activeElement.blur());
  const missed = (await get("/v1/scenes")).filter(({ ok }) => !ok);
  if (process.env.UPDATE_PAGE) assert.deepEqual(missed, [], "a scene was late: take the screenshot on an idle machine");
  await illustrate(page, "page");
});

test("the console has no errors", () => assertNoErrors(page));
