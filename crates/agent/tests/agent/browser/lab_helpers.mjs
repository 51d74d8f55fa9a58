// Helpers for the tests of the lab's page.

import { until } from "./browser.mjs";

/** Waits until the page has drawn a frame. */
export const nextFrame = (page) =>
  page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));

/** Waits until this many panes have loaded their runs. */
export async function waitForRuns(page, panes = 1) {
  const ended = page.locator(".outcome", { hasText: /(finished|converged|stopped) after/ });
  await until(
    async () => (await ended.count()) === panes,
    () => page.locator("#banner").textContent(),
  );
}

/** Unfolds the settings, without leaving the focus on their button. */
export const openSettings = (page) => page.dispatchEvent("#more", "click");

/** Presses a key and waits until a frame shows the result. */
export async function press(page, key) {
  await page.keyboard.press(key);
  await nextFrame(page);
}

/** Moves the timeline to a cycle, or to the end of the runs. */
export async function seek(page, cycle) {
  const range = page.locator("#transport input");
  await range.fill(cycle === undefined ? await range.getAttribute("max") : String(Math.round(cycle * 1e6)));
  await nextFrame(page);
}

/** Returns what each pane shows: the number of nodes in each state, what it has sent and drawn, and its outcome. */
export function readPanes(page) {
  return page.locator(".pane").evaluateAll((panes) =>
    panes.map((pane) => {
      const count = (state) => Number(pane.querySelector(`.states .${state}`)?.textContent.match(/: (\d+)/)[1]);
      const stage = pane.querySelector(".field-of-nodes");
      const [, edges, brokenEdges, arrows] = stage.getAttribute("aria-label").match(/\d+/g).map(Number);
      const [s, i, r, down, busiestLink] = ["s", "i", "r", "x", "link"].map(count);
      const outcome = pane.querySelector(".outcome").textContent;
      const kinds = [...pane.querySelectorAll(".kinds li:has(svg)")].map((entry) => entry.textContent.split(": "));
      const sent = Object.fromEntries(kinds.map(([label, count]) => [label, Number(count)]));
      return { s, i, r, down, sent, busiestLink, edges, brokenEdges, arrows, outcome, layout: stage.dataset.layout };
    }),
  );
}
