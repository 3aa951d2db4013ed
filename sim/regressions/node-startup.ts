/** Bugs in what a node knows after it joins, restarts or subscribes. */
import type { Regression } from "./regression.ts";

export const nodeStartup: readonly Regression[] = [
  {
    bug: "a node stays new for as long as one older member is down",
    patches: [
      {
        file: "node/fleet/membership/newcomer.ts",
        original: "healthy.length > olderMembers.length / 2",
        replacement: "(healthy.length > 0 && healthy.length === met.filter(isOlder).length)",
      },
    ],
    testFile: "./sim/fleet/new-members.test.ts",
    testName: "an older member is down",
  },
  {
    bug: "a new node waits for a lost node that was new itself",
    patches: [
      {
        file: "core/membership/witness-quorum.ts",
        original: 'state !== "new"',
        replacement: "true",
      },
    ],
    testFile: "./sim/fleet/new-members.test.ts",
    testName: "that joined with it",
  },
  {
    bug: "a node does not gossip that it is new",
    patches: [
      { file: "node/fleet/membership/meta-gossip.ts", original: "{ isNew: true }", replacement: "{}" },
    ],
    testFile: "./sim/fleet/new-members.test.ts",
    testName: "that joined with it",
  },
  {
    bug: "a node does not gossip that it is no longer new",
    patches: [
      {
        file: "node/fleet/membership/meta-gossip.ts",
        original: "if (membership.newcomer.isNew) this.changed();",
        replacement: "",
      },
    ],
    testFile: "./sim/fleet/new-members.test.ts",
    testName: "that joined with it",
  },
  {
    bug: "the member cache misses a change of whether a member is new",
    patches: [{ file: "node/fleet/membership/member-cache.ts", original: "  isNew,\n", replacement: "" }],
    testFile: "./sim/fleet/new-members.test.ts",
    testName: "that joined with it",
  },
  {
    bug: "a rounding error keeps a cached member suspect at its deadline",
    patches: [
      {
        file: "node/fleet/membership/membership.ts",
        original: "now() < this.#startedAt + searchMs",
        replacement: "now() - this.#startedAt < searchMs",
      },
    ],
    testFile: "./sim/fleet/new-members.test.ts",
    testName: "exactly at its deadline",
  },
  {
    bug: "a node that got its first endpoints from a voter never subscribes with the leader",
    patches: [
      {
        file: "core/endpoints/subscriber.ts",
        original: "isAll || watch.publisher === from",
        replacement: "true",
      },
    ],
    testFile: "./src/core/endpoints/machine.test.ts",
    testName: "got the first listing from a voter",
  },
];
