/** Bugs of tombstones, and of names that are used again. */
import type { Regression } from "./regression.ts";

const scenarios = "./sim/fleet/reused-names.test.ts";
const directory = "./src/core/directory/simulation.test.ts";
const merge = "core/bootstrap/recovery/lineage-merge.ts";
const repair = "node/bootstrap/foreign-tombstones.ts";

export const reusedNames: readonly Regression[] = [
  {
    bug: "a member of a deleted cohort repeats the fencing tokens of an evicted successor",
    patches: [
      { file: "node/bootstrap/succession.ts", original: " && isOwnTombstone !== true", replacement: "" },
    ],
    testFile: scenarios,
    testName: "a follower of an earlier deleted cohort",
  },
  {
    bug: "an isolated machine starts an existing shared volume empty",
    patches: [
      {
        file: "node/fleet/directory/volume-locations.ts",
        original: "(await this.#isCutOff(volume))",
        replacement: "false",
      },
    ],
    testFile: scenarios,
    testName: "cut off from all directory nodes of a shared volume",
  },
  {
    bug: "a restart loses the order of the tombstones",
    patches: [
      {
        file: "core/directory/rows.ts",
        original: "serial: serials.get(key)",
        replacement: "serial: undefined",
      },
    ],
    testFile: directory,
    testName: "also after a restart of all nodes",
  },
  {
    bug: "a returning node keeps the tombstones that the others have evicted",
    patches: [
      {
        file: "core/directory/machine.ts",
        original: "this.#replicator.adopt(message.evictions)",
        replacement: "void 0",
      },
    ],
    testFile: directory,
    testName: "drops the tombstones that the others have evicted",
  },
  {
    bug: "one-off runs evict the tombstones of deployments",
    patches: [
      { file: "core/directory/record.ts", original: "? oneOffTable : kind", replacement: "? kind : kind" },
    ],
    testFile: directory,
    testName: "one-off runs evict only each other",
  },
  {
    bug: "a fencing token falls after its tombstone is evicted",
    patches: [
      { file: "core/bootstrap/succession.ts", original: "evictedEpoch === 0 ?", replacement: "true ?" },
    ],
    testFile: scenarios,
    testName: "fencing tokens and store versions grow",
  },
  {
    bug: "a restart forgets the epochs of the evicted tombstones",
    patches: [
      {
        file: "node/fleet/directory/stored-directory.ts",
        original: '{ kind: "start", copies, evictions }',
        replacement: '{ kind: "start", copies }',
      },
    ],
    testFile: scenarios,
    testName: "fencing tokens and store versions grow",
  },
  {
    bug: "after an eviction, each new exclusive deployment waits for a lease",
    patches: [{ file: "model/cohort/ancestry.ts", original: "? epochOf(group) : 1", replacement: "? 1 : 1" }],
    testFile: scenarios,
    testName: "waits for no lease",
  },
  {
    bug: "a tombstone deletes a cohort of another series",
    patches: [
      {
        file: merge,
        original: "return !isSameOrSuccessor(holding, member.applied.record);",
        replacement: "return false;",
      },
      { file: repair, original: "tombstone?.deleted === true &&", replacement: "false &&" },
    ],
    testFile: scenarios,
    testName: "spares the deployment that the smaller side has created",
  },
  {
    bug: "a tombstone deletes the deployment with which the other side of a partition has continued its series",
    patches: [
      {
        file: "model/cohort/ancestry.ts",
        original: "const [first, oldest] = series;",
        replacement: "const [first, oldest] = series; if (one.series?.[0] === first) return true;",
      },
    ],
    testFile: scenarios,
    testName: "a used name",
  },
  {
    bug: "a tombstone deletes the members of another series while they have no leader",
    patches: [
      { file: merge, original: "countUnknownGroup(responses) < voters.length / 2", replacement: "false" },
    ],
    testFile: scenarios,
    testName: "a cohort without a leader keeps its data",
  },
  {
    bug: "the stale record of a deleted store replaces a later store",
    patches: [
      {
        file: merge,
        original: "else if (isForgottenBy(responses)) this.#holdUnlessOvertaken(round);",
        replacement: "",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "a later epoch of another series",
  },
  {
    bug: "a recovered deployment outlives the deletion of its successor",
    patches: [
      {
        file: "core/bootstrap/succession.ts",
        original: "series: seriesAfter(tombstone)",
        replacement: "series: undefined",
      },
    ],
    testFile: scenarios,
    testName: "has deleted it and its successor",
  },
  {
    bug: "after an eviction, the losing creation of a partition leaves no conflict",
    patches: [{ file: "model/cohort/ancestry.ts", original: "(areSeriesKnown &&", replacement: "(false &&" }],
    testFile: scenarios,
    testName: "and records the conflict",
  },
  {
    bug: "an old index tombstone hides a later deployment",
    patches: [{ file: repair, original: 'if (hidden.kind === "index")', replacement: "if (false)" }],
    testFile: scenarios,
    testName: "an old index tombstone alone",
  },
  {
    bug: "an old tombstone abandons a later shared volume",
    patches: [
      {
        file: "node/fleet/directory/volume-locations.ts",
        original: "isKept ? await this.#known(volume) : undefined",
        replacement: "undefined",
      },
    ],
    testFile: scenarios,
    testName: "the new shared volume stays on its node",
  },
  {
    bug: "the registration of a volume loses to a tombstone from a clock that was ahead",
    patches: [
      {
        file: "node/fleet/directory/data-locations.ts",
        original: "...rivals.map(({ atMs }) => atMs + 1)",
        replacement: "0",
      },
    ],
    testFile: scenarios,
    testName: "that has left that machine and returned",
  },
  {
    bug: "the removal of a volume loses to its raised registration",
    patches: [
      {
        file: "node/fleet/directory/data-locations.ts",
        original: "(stored?.atMs ?? 0) + 1",
        replacement: "0",
      },
    ],
    testFile: scenarios,
    testName: "and then removed for good",
  },
  {
    bug: "each removed replicated volume leaves an entry for good",
    patches: [
      {
        file: "node/fleet/directory/image-owners.ts",
        original: "await this.#put(metadata, false)",
        replacement: "return",
      },
    ],
    testFile: scenarios,
    testName: "leaves only tombstones",
  },
  {
    bug: "a restored store repeats the versions of later epochs",
    patches: [
      {
        file: "node/stores/store-route.ts",
        original: "epochsSinceBackupMax = 1_000",
        replacement: "epochsSinceBackupMax = 1",
      },
    ],
    testFile: scenarios,
    testName: "the epochs since its backup",
  },
  {
    bug: "after an eviction, a creation on the smaller side replaces a deployment",
    patches: [
      {
        file: "node/bootstrap/succession.ts",
        original: "if (!isUnused) return next;",
        replacement: "",
      },
    ],
    testFile: scenarios,
    testName: "that it could not see",
  },
  {
    bug: "after an eviction, a creation whose lookup was lost replaces a deployment",
    patches: [
      {
        file: "node/bootstrap/succession.ts",
        original: "response?.group === undefined",
        replacement: "true",
      },
    ],
    testFile: scenarios,
    testName: "whose lookup was lost",
  },
  {
    bug: "after an eviction, a claim whose lookup was lost replaces a shared volume",
    patches: [
      { file: "node/fleet/directory/volume-locations.ts", original: "&& isComplete &&", replacement: "&&" },
    ],
    testFile: scenarios,
    testName: "only if its lookup was complete",
  },
  {
    bug: "a node without a member obeys the tombstone of another deployment",
    patches: [
      {
        file: "core/bootstrap/recovery/leftover-scanner.ts",
        original: "isTombstoneOf(living, group)",
        replacement: "true",
      },
    ],
    testFile: "./src/core/bootstrap/recovery/machine.test.ts",
    testName: "beside another's tombstone",
  },
  {
    bug: "an exported volume stays listed as a copy after a clock was ahead",
    patches: [
      {
        file: "node/fleet/directory/data-locations.ts",
        original: "isGone || isCopy === true ||",
        replacement: "isGone ||",
      },
    ],
    testFile: scenarios,
    testName: "once it is no longer replicated",
  },
  {
    bug: "an old cohort outlives the deletion of its restored deployment",
    patches: [
      {
        file: "model/cohort/ancestry.ts",
        original: "first?.endsWith(anyLineage) === true",
        replacement: "first === anyLineage",
      },
    ],
    testFile: scenarios,
    testName: "the deletion of a restored deployment",
  },
  {
    bug: "a raised epoch undoes a deletion whose tombstone arrives later",
    patches: [
      {
        file: "node/bootstrap/late-deletion.ts",
        original: "attemptsMax = 5",
        replacement: "attemptsMax = 0",
      },
    ],
    testFile: scenarios,
    testName: "reaches the leader first",
  },
  {
    bug: "one index keeps all tombstones of its namespace",
    patches: [
      {
        file: "core/directory/record-store.ts",
        original: "recordTombstonesMax = 2_000",
        replacement: "recordTombstonesMax = 20_000",
      },
    ],
    testFile: directory,
    testName: "its newest 2,000 tombstones",
  },
];
