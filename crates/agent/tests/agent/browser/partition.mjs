// The commands that the demo shows for a partition do the same to real agents. This file runs in a network namespace of its own.

import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createSocket } from "node:dgram";
import { connect } from "node:net";
import { dirname } from "node:path";
import { after, before, test } from "node:test";
import { command, demo, json, machine } from "./bruit.mjs";
import { nodes, open } from "./browser.mjs";
import { untilEqual, untilText } from "./dashboard.mjs";

const NAMES = Array.from({ length: 18 }, (_, i) => `n${i + 1}`);
/** The first side has more nodes than one rule of iptables can have ports. */
const SIDES = [NAMES.slice(0, 16), NAMES.slice(16)];

const here = machine();
const env = { ...here.env, PATH: `${dirname(process.env.BRUIT)}:${process.env.PATH}` };
const agents = [];
/** The commands that the page shows. */
const shown = { start: [] };

before(async () => {
  const [running, browser] = [await demo("--play", "--nodes", String(NAMES.length)), await open()];
  try {
    const page = await browser.visit(running.page);
    await nodes(page, NAMES.length);
    for (const name of NAMES) {
      await page.selectOption("#control-at", name);
      await page.focus("#controls >> text=Restart");
      shown.start.push(await page.textContent(".faults .command"));
    }
    for (const name of SIDES[0]) await page.press(`[data-node="${name}"]`, "Shift+Enter");
    await untilText(page, "form:has(#control-way)", /n15, n16\./);
    for (const way of ["in", "out", "both"]) {
      await page.selectOption("#control-way", way);
      shown[way] = await page.textContent("form:has(#control-way) .command");
    }
    shown.heal = await page.getAttribute("#controls >> text=Heal all", "title");
  } finally {
    await browser.close();
    await running.stop();
  }
});
after(async () => {
  await Promise.all(agents.map((agent) => agent.kill("SIGKILL") && once(agent, "exit")));
  here.clear();
});

/** Returns the result of a client command, or null if it fails. */
function attempt(run) {
  try {
    return run();
  } catch {
    return null;
  }
}

function aliveAt(at) {
  const members = attempt(() => json(here, "members", "--agent", at)) ?? [];
  return NAMES.filter((name) => members.some((member) => member.name === name && member.status === "alive"));
}

const valueAt = (at) => attempt(() => command(here, "state", "get", "app/version", "--agent", at).trim());
const hostOf = (name) => /--bind ([\d.]+)/.exec(shown.start[NAMES.indexOf(name)])[1];

/** Returns the names of the senders whose datagrams reach a node's address. The last sender must get through. */
async function reach(name, senders) {
  const receiver = createSocket("udp4").bind(0, hostOf(name));
  const received = [];
  receiver.on("message", (message) => received.push(String(message)));
  await once(receiver, "listening");
  for (const sender of senders) {
    const socket = createSocket("udp4").bind(0, hostOf(sender));
    await new Promise((sent) => socket.send(sender, receiver.address().port, hostOf(name), sent));
    socket.close();
  }
  await untilEqual(() => received.at(-1), senders.at(-1));
  receiver.close();
  return received;
}

test("a partition in one direction lets the other through", async () => {
  for (const [way, inside, outside] of [
    ["in", ["n2"], ["n1", "n17"]],
    ["out", ["n17", "n2"], ["n17"]],
  ]) {
    execSync(shown[way]);
    assert.deepEqual([await reach("n16", ["n17", "n2"]), await reach("n18", ["n1", "n17"])], [inside, outside]);
    execSync(shown.heal);
  }
});

test("each side keeps running with its own write, and the later one wins after the partition", async () => {
  for (const start of shown.start) agents.push(spawn("sh", ["-c", `exec ${start}`], { env, stdio: "ignore" }));
  for (const name of NAMES) await untilEqual(() => aliveAt(name), NAMES);
  for (const name of NAMES) command(here, "wait", "--agent", name);
  execSync(shown.both);
  for (const [i, side] of SIDES.entries()) {
    for (const name of side) await untilEqual(() => aliveAt(name), side);
    command(here, "state", "set", "app/version", `side-${i}`, "--agent", side[0]);
    const stream = connect({ localAddress: hostOf(side[0]), host: hostOf(side.at(-1)), port: 7946 });
    await once(stream, "connect");
    stream.destroy();
  }
  for (const [i, side] of SIDES.entries()) for (const name of side) await untilEqual(() => valueAt(name), `side-${i}`);
  execSync(shown.heal);
  for (const name of NAMES) await untilEqual(() => [aliveAt(name), valueAt(name)], [NAMES, "side-1"]);
});
