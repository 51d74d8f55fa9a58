// Rendering under load: 200 observed nodes, packets at the server's maximum rate, events and deaths.

import { after, before, test } from "node:test";
import { demo } from "./bruit.mjs";
import { cost, frames, nodes, open, assertNoErrors, shot, until } from "./browser.mjs";

const NODES = 200;
/** Number of frames to render, which takes a few seconds. */
const FRAMES = 300;

let running, browser;
before(async () => {
  running = await demo("--play", "--nodes", "3");
  browser = await open({ fullFrameRate: true });
});
after(async () => {
  await browser?.close();
  await running?.stop();
});

/** Runs in the page before its own script. Replaces the server with a mock of `count` nodes. */
function stub(count) {
  const names = Array.from({ length: count }, (_, i) => `n${i + 1}`);
  const any = () => names[Math.floor(Math.random() * count)];
  const view = () =>
    Object.fromEntries(names.map((name) => [name, { status: "alive", incarnation: 1, since_ms: 60_000, by: null, phi: 0.4 }]));
  const picture = () => ({
    demo: true,
    me: null,
    membership: "full",
    entry: "1.0",
    now_ms: Date.now(),
    round_ms: 200,
    loss: 0,
    events: [],
    infections: {},
    nodes: names.map((name, i) => ({ name, address: `127.0.0.1:${9000 + i}`, zone: `z${i % 4}`, watched: true, runs: "runs" })),
    views: Object.fromEntries(names.map((name) => [name, view()])),
  });
  const real = window.fetch;
  window.fetch = (path, init) => (path === "/v1/picture" ? Promise.resolve(Response.json(picture())) : real(path, init));
  window.EventSource = class extends EventTarget {
    constructor() {
      super();
      setTimeout(() => this.dispatchEvent(new Event("open")));
      const kinds = ["swim.ping", "state.syn", "event"];
      let entry = 0;
      const send = (kind, item) => {
        const data = JSON.stringify({ kind, at_ms: Date.now(), ...item });
        this.dispatchEvent(new MessageEvent(kind, { data, lastEventId: `1.${++entry}` }));
      };
      setInterval(() => {
        for (let i = 0; i < 10; i++)
          send("packet", { at: any(), from: any(), to: any(), bytes: 90, messages: [kinds[i % 3]] });
      }, 20);
      let round = 0;
      setInterval(() => {
        const [id, from, victim] = [`e${++round}`, names[0], any()];
        names.forEach((name, i) =>
          setTimeout(
            () =>
              send("event", {
                at: name,
                id,
                name: "deploy",
                payload: "",
                from,
                via: i ? names[i >> 1] : null,
                hop: Math.ceil(Math.log2(i + 1)),
              }),
            i * 2,
          ),
        );
        names.forEach((name, i) =>
          setTimeout(
            () => send("dead", { at: name, member: { name: victim, addresses: [], tags: {}, incarnation: 1 } }),
            500 + i,
          ),
        );
        send("traffic", { packets: 5_000, bytes: 500_000, sampled: 500 });
      }, 1_000);
    }
  };
}

test(`${NODES} nodes are rendered continuously and can be grouped by zone`, async () => {
  const page = await browser.visit(running.page, { prepare: (page) => page.addInitScript(stub, NODES) });
  await nodes(page, NODES);
  await page.evaluate(() => performance.clearMeasures("script"));
  await until(
    async () => (await frames(page)).length >= FRAMES,
    async () => `expected ${FRAMES} frames, found ${(await frames(page)).length}`,
  );
  console.log(cost(await frames(page)));
  await shot(page, "two-hundred");
  await page.click("#by-zone");
  await until(async () => (await page.locator(".zones circle").count()) === 4, "four zones");
  await nodes(page, NODES);
  await shot(page, "zones");
  assertNoErrors(page);
});
