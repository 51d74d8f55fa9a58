// Sends the requests of the demo's controls, and reports the result of each in a notice.

import { request } from "./ask.js";
import { byId, h } from "./dom.js";

/**
 * Shows a notice in place of the previous one. It is a new element, so that a repeated text appears anew.
 * @param {string} text
 * @param {"done" | "failed"} [kind]
 */
export function notify(text, kind = "done") {
  byId("notice").replaceChildren(h("p", { class: kind }, text));
}

/**
 * Sends a request, and shows a notice if it fails.
 * @param {string} purpose What the request does, worded to follow "cannot".
 * @param {{method?: string, path: string, body: unknown}} options
 * @returns {Promise<any>} The response, or null if the request failed.
 */
export async function attempt(purpose, { method = "POST", path, body }) {
  byId("notice").replaceChildren();
  const { data, problem } = await request(path, { method, body });
  if (problem) notify(`cannot ${purpose}: ${problem.detail}`, "failed");
  return data;
}

/** The purpose of each route below `/v1/demo` that injects or removes a fault. */
const PURPOSES = {
  kill: "kill the node",
  pause: "pause the node",
  resume: "resume the node",
  restart: "restart the node",
  cut: "partition the cluster",
  heal: "heal the partitions",
  loss: "set the packet loss",
};

/** @typedef {keyof typeof PURPOSES} Command */

/**
 * Injects or removes a fault, and shows the server's description of the effect.
 * @param {Command} command
 * @param {unknown} body
 */
export async function execute(command, body) {
  const done = await attempt(PURPOSES[command], { path: `/v1/demo/${command}`, body });
  if (done) notify(done.detail);
}
