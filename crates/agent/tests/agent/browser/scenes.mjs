// The demo's scenes: full captions, labelled times, and the README's screenshot. The tests follow one run of the demo, in order.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { PHONE, assertNoErrors, illustrate, nodes, open, shot, until, violations } from "./browser.mjs";
import { untilEqual } from "./dashboard.mjs";

/** High enough for all controls, and wide enough that the event box and the legend cover no node. */
const README_SCREEN = { width: 1480, height: 980 };
/** Keeps the screenshot within its size limit. The README shows it smaller still. */
const README_SCALE = 0.8;

let running, browser, page;
const get = async (path) => (await fetch(`${running.page}${path}`)).json();
const result = async (step) => (await get("/v1/scenes")).find((scene) => scene.step === step);

before(async () => {
  browser = await open();
  running = await demo();
  // Loading the page during the join would compete for the processor, and could make that scene late.
  await until(() => result("join"), "the result of join");
  page = await browser.visit(running.page, { viewport: README_SCREEN, scale: README_SCALE });
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

/** Returns the scene's name and the lines of the caption. */
const caption = (page) =>
  page.locator(".scene-caption").evaluate((box) => {
    const [claim, timing, seen] = [...box.children].map((line) => line.textContent);
    return { step: box.dataset.scene, claim, timing, seen };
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
  const { seen } = await result(step);
  return waitForCaption(page, (shown) => shown.step === step && shown.seen === seen);
}

/** Opens a page whose stream is ignored. Its `show` method makes a finished scene the current one, without playing it. */
async function visitSnapshot(options) {
  const picture = { ...(await get("/v1/picture")), entry: "0.0" };
  const prepare = (page) => page.route("**/v1/picture", (route) => route.fulfill({ json: picture }));
  const late = await browser.visit(running.page, { ...options, prepare });
  async function show({ step, claim, goal, bound }) {
    picture.caption = { step, claim, goal, bound };
    await late.reload();
    return waitForCaption(late, (shown) => shown.step === step);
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
  const { step, claim, timing } = await waitForCaption(page, (shown) => shown.timing?.startsWith("Waiting"));
  await until(() => result(step), `the result of ${step}`);
  const scene = await result(step);
  assert.deepEqual([claim, timing], [scene.claim, `Waiting until ${scene.goal} (limit ${scene.bound / 1_000} s)`]);
});

test("the caption follows the scenes until the demo becomes interactive", async () => {
  // Each wait has its own timeout, and all scenes together take a minute.
  await until(() => result("cut"), "the result of cut");
  await waitForCaption(page, ({ step }) => step === undefined);
  assert.match((await caption(page)).claim, /under your control/);
  const steps = await page.locator("button.scene").evaluateAll((all) => all.map((button) => button.dataset.scene));
  assert.deepEqual(steps, (await get("/v1/scenes")).map(({ step }) => step));
});

test("only the event scene draws the event, and only the average scene draws the loads", async () => {
  const layers = async () => ({
    event: (await page.locator(".halo.removed, #caption > *").count()) > 0,
    average: (await page.textContent(".numbers")) !== "" || (await page.isVisible("#average")),
  });
  await untilEqual(layers, { event: false, average: false });
  for (const step of ["event", "average", "restart"]) {
    await replay(page, step);
    await untilEqual(layers, { event: step === "event", average: step === "average" });
  }
});

test("the event box names the origin once, and gives the same times as the scene", async () => {
  const { timing, seen } = await replay(page, "event");
  const box = await page.locator("#caption").innerText();
  assert.equal(box.match(/from n1/g).length, 1, box);
  const [, delivery] = /last delivery after (.+)/.exec(box);
  const [, forwarding, unit] = /forwarding ended after ([\d.]+) (.+)/.exec(box);
  assert.match(timing, / ms until every node has stopped forwarding the event /);
  const { ms } = await result("event");
  // The box rounds long times to tenths of seconds or to seconds.
  if (unit === "ms") assert.ok(Math.abs(forwarding - ms) <= 0.5, `${box}\n${timing}`);
  if (/[mµ]s$/.test(delivery)) assert.ok(seen.includes(`the last after ${delivery}`), `${box}\n${seen}`);
  assert.ok((await page.locator("#events").textContent()).includes(`reached 24 of 24 in ${delivery}`));
});

test("a write survives its writer's crash", async () => {
  const { claim, seen } = await replay(page, "write");
  assert.match(claim, /key-value write survives its writer's crash/);
  assert.match(seen, /^n17 wrote .+ was killed; 23 of 23 survivors read it; n17 restarted empty and has it again$/);
  assert.equal((await result("write")).done, true);
});

test("a page that opens later shows every caption in full, with a labelled time", async () => {
  for (const [name, options] of [
    ["scenes-phone", { viewport: PHONE }],
    ["scenes-dark", { colorScheme: "dark" }],
  ]) {
    const late = await visitSnapshot(options);
    for (const scene of await get("/v1/scenes")) {
      const { claim, timing, seen } = await late.show(scene);
      assert.ok(scene.done, JSON.stringify(scene));
      assert.deepEqual([claim, seen], [scene.claim, scene.seen]);
      assert.ok(timing.includes(`${scene.ms.toLocaleString("en")} ms until ${scene.goal}`), timing);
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
  await nodes(page, 24, "alive");
  await untilEqual(() => page.locator(".halo.removed").count(), 24);
  await page.evaluate(() => document.activeElement.blur());
  const missed = await page.locator(".scene.missed").allTextContents();
  if (process.env.UPDATE_PAGE) assert.deepEqual(missed, [], "a scene was late: take the screenshot on an idle machine");
  await illustrate(page, "page");
});

test("the console has no errors", () => assertNoErrors(page));
