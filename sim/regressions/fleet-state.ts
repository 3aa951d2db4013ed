/** Bugs in a node's state about its fleet: the directory, namespaces and cached members. */
import type { Regression } from "./regression.ts";

export const fleetState: readonly Regression[] = [
  {
    bug: "a directory response that arrives after its request has timed out aborts the agent's turn",
    patches: [
      {
        file: "node/fleet/directory/directory.ts",
        original: "waiting.get(requestId)?.(reply);",
        replacement:
          'if (!waiting.has(requestId)) throw new Error("no request waits"); waiting.get(requestId)?.(reply);',
      },
    ],
    testFile: "./sim/cohorts/stalled-disk.test.ts",
    testName: "a directory request time out",
  },
  {
    bug: "a directory node does not publish a namespace that only its cache has",
    patches: [
      {
        file: "node/fleet/directory/namespace-record.ts",
        original: "return this.#compare(held);",
        replacement: "return this.#learn(held);",
      },
    ],
    testFile: "./src/node/fleet/namespaces.test.ts",
    testName: "publishes a closed namespace again",
  },
  {
    bug: "a namespace stays open on other nodes, because its creator does not repeat a lost update",
    patches: [
      {
        file: "node/fleet/directory/namespace-record.ts",
        original: "await this.#compare(news);",
        replacement: "this.#learn(news);",
      },
    ],
    testFile: "./src/node/fleet/namespaces.test.ts",
    testName: "publishes a closed namespace again",
  },
  {
    bug: "a restarted node keeps routing to a dead node that no gossip mentions",
    patches: [
      {
        file: "node/network/network.ts",
        original: "membership.cachedMembersDeadAt",
        replacement: "Infinity",
      },
    ],
    testFile: "./sim/network/overlay.test.ts",
    testName: "stops routing to a cached member",
  },
  {
    bug: "a node that has left stays in the member cache, because a full disk refused the removal",
    patches: [
      {
        file: "node/fleet/membership/member-cache.ts",
        original: "if (this.#written.get(id) !== durableFields) return;",
        replacement: "if (member === undefined || this.#written.get(id) !== durableFields) return;",
      },
    ],
    testFile: "./sim/fleet/persisted-node-state.test.ts",
    testName: "arrival and departure",
  },
  {
    bug: "a member is missing from the member cache, because a full disk refused the write",
    patches: [
      { file: "node/fleet/membership/member-cache.ts", original: "this.#writeLater();", replacement: "" },
    ],
    testFile: "./sim/fleet/persisted-node-state.test.ts",
    testName: "arrival and departure",
  },
  {
    bug: "a node with a full disk reports a bare database error for a change that other nodes have applied",
    patches: [
      {
        file: "node/fleet/directory/fleet-record.ts",
        original: "throw new ProblemError(",
        replacement: "throw error ?? (",
      },
    ],
    testFile: "./sim/large-fleets/trust.test.ts",
    testName: "its change of access may be in effect",
  },
];
