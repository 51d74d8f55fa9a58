// Helpers that run the binary under test: a demo, an agent or the lab's server.

import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

const BRUIT = process.env.BRUIT;
/** Far longer than any step takes on a loaded machine. It only turns a hang into a failure. */
export const TIMEOUT_MS = 120_000;

/** Creates a separate runtime directory, so that commands do not find the agents of other tests. */
export function machine() {
  const folder = mkdtempSync(join(tmpdir(), "bruit-page-"));
  return {
    folder,
    env: { ...process.env, XDG_RUNTIME_DIR: folder },
    clear: () => rmSync(folder, { recursive: true, force: true }),
  };
}

/** Starts a command and polls `ready` with the lines printed so far until it returns true. */
async function start(args, env, ready) {
  const child = spawn(BRUIT, args, { env, stdio: ["ignore", "pipe", "pipe"] });
  const lines = [];
  for (const stream of [child.stdout, child.stderr]) createInterface(stream).on("line", (line) => lines.push(line));
  const end = Date.now() + TIMEOUT_MS;
  while (!(await ready(lines))) {
    const why = child.exitCode !== null ? `exited with ${child.exitCode}` : Date.now() > end ? "is not ready" : null;
    if (why) throw new Error(`bruit ${args.join(" ")} ${why}:\n${lines.join("\n")}`);
    await setTimeout(20);
  }
  const gone = new Promise((ended) => child.once("exit", ended));
  return { lines, stop: () => child.kill("SIGKILL") && gone, signal: (name) => child.kill(name) };
}

const served = (lines) => lines.map((line) => /^page (http:\S+?)\/?$/.exec(line)?.[1]).find(Boolean);

/** Starts `bruit lab serve`. */
export async function lab() {
  const { env, clear } = machine();
  const { lines, stop } = await start(["lab", "serve"], env, served);
  return { page: served(lines), stop: async () => (await stop(), clear()) };
}

/** Starts a demo that serves its page. With `--play` it runs no scenes and has 24 nodes by default. */
export async function demo(...args) {
  const { env, clear } = machine();
  const http = args.includes("--http") ? [] : ["--http", "127.0.0.1:0"];
  const { lines, stop } = await start(["demo", ...http, ...args], env, served);
  return { page: served(lines), stop: async () => (await stop(), clear()) };
}

/** Starts an agent that serves its page on `port`. `args` may override `--bind` and `--http`. */
export async function agent({ env }, name, port, ...args) {
  const page = `http://127.0.0.1:${port}`;
  const answers = () =>
    fetch(`${page}/v1/info`).then(
      // An agent with TLS refuses plain HTTP with 400.
      (answer) => answer.ok || answer.status === 400,
      () => false,
    );
  const defaults = { "--node": name, "--bind": "127.0.0.1:0", "--profile": "local", "--http": `127.0.0.1:${port}` };
  const flags = Object.entries(defaults).filter(([flag]) => !args.includes(flag));
  const { stop, signal } = await start(["agent", ...flags.flat(), ...args], env, answers);
  return { page, stop, signal };
}

const ports = process.env.PORTS.split(" ").map(Number);

/** Returns an unused port from those reserved for this test file. */
export function freePort() {
  if (ports.length === 0) throw new Error("all reserved ports are used: raise PORTS in browser.rs");
  return ports.pop();
}

/** Runs a command and returns its parsed JSON output. */
export function json({ env }, ...args) {
  return JSON.parse(execFileSync(BRUIT, [...args, "-o", "json"], { env, encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] }));
}

/** Runs a command and returns its output, parsed as JSON lines. */
export function jsonLines(...args) {
  const output = execFileSync(BRUIT, [...args, "-o", "json"], { encoding: "utf8", maxBuffer: 1 << 26 });
  return output.trim().split("\n").map((line) => JSON.parse(line));
}

export function command({ env }, ...args) {
  return execFileSync(BRUIT, args, { env, encoding: "utf8" });
}
