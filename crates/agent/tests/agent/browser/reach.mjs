// Event coverage: the demo's page reports it for all nodes, an agent's page only for the local node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { addressed, spread, watchesAll } from "../../../../application/dashboard/src/page/events.js";

/** Returns a mock cluster of four live nodes, of which the given ones are observed. */
const world = (...watched) => {
  const nodes = ["n1", "n2", "n3", "n4"].map((name) => [name, { name, runs: "runs", watched: watched.includes(name) }]);
  return { moment: { nodes: new Map(nodes) }, seen: () => ({ shown: "alive" }) };
};

test("an agent reports only its own reception", () => {
  const agent = world("n1");
  assert.deepEqual([addressed(agent), watchesAll(agent)], [1, false]);
  const phrases = spread({ got: 1, of: 1, all: false, hops: 2, deliveryMs: 0, forwardingMs: 0, sending: 1 });
  assert.deepEqual(phrases, ["received after 2 hops", "still forwarding"]);
});

test("the demo reports coverage of all nodes", () => {
  const demo = world("n1", "n2", "n3", "n4");
  assert.deepEqual([addressed(demo), watchesAll(demo)], [4, true]);
  const phrases = spread({ got: 3, of: 4, all: true, hops: 2, deliveryMs: 4.1, forwardingMs: 175, sending: 0 });
  assert.deepEqual(phrases, ["3 of 4 nodes in 2 hops", "last delivery after 4.1 ms", "forwarding ended after 175 ms"]);
});
