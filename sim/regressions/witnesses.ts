/** Bugs that give a minority a quorum after a long partition, or take it from a majority. */
import type { Regression } from "./regression.ts";

export const witnesses: readonly Regression[] = [
  {
    bug: "a partition during a creation lets both sides create an exclusive deployment",
    patches: [
      {
        file: "core/bootstrap/machine.ts",
        original: "this.#needsWitnesses && !claim.isPublished",
        replacement: "false",
      },
    ],
    testFile: "./sim/cohorts/interrupted-creation.test.ts",
    testName: "only one side creates the deployment",
  },
  {
    bug: "a read denies a store that was created as a partition began",
    patches: [{ file: "node/stores/store-route.ts", original: "voters.length > 0", replacement: "false" }],
    testFile: "./sim/cohorts/interrupted-creation.test.ts",
    testName: "does not deny a store",
  },
  {
    bug: "a side without a quorum of the witness lists creates an exclusive deployment",
    patches: [
      {
        file: "core/bootstrap/witnesses.ts",
        original: "if (missing !== undefined) return missing;",
        replacement: "if (responses.length === 0) return missing ?? [];",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "retired machines form no quorum",
  },
  {
    bug: "a reboot makes a minority forget its witnesses",
    patches: [
      {
        file: "node/fleet/witnesses/witness-list.ts",
        original: "this.#stored = await this.#record.read();",
        replacement: "",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "get no quorum from a year and a reboot",
  },
  {
    bug: "new machines become witnesses without a quorum",
    patches: [
      {
        file: "node/fleet/membership/newcomer.ts",
        original: "isCheckDue && !(await this.#hasQuorum())",
        replacement: "isCheckDue && (await this.#hasQuorum()) && false",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "new machines give a minority no quorum",
  },
  {
    bug: "a new machine does not copy the dead witnesses of its neighbours",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: 'owner.isNew || stateIn(list, id) === "member"',
        replacement: '!owner.isNew && stateIn(list, id) === "member"',
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "new machines give a minority no quorum",
  },
  {
    bug: "a node ignores the dead witnesses that only its neighbours have met",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: 'owner.isNew || stateIn(list, id) === "member"',
        replacement: "owner.isNew",
      },
    ],
    testFile: "./src/core/membership/witness-list.test.ts",
    testName: "only its neighbours have met",
  },
  {
    bug: "dead witnesses are never retired",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: 'isDue ? { ...entry, state: "retiring" } : entry',
        replacement: "entry",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "replaced one by one",
  },
  {
    bug: "a witness is retired in one step",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: 'isDue ? { ...entry, state: "retiring" } : entry',
        replacement: "isDue ? [] : entry",
      },
    ],
    testFile: "./src/core/membership/witness-list.test.ts",
    testName: "has stored that it is retiring",
  },
  {
    bug: "a witness is retired although one of its keys has no quorum",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: "keysAround(survey, id).every(",
        replacement: "keysAround(survey, id).some(",
      },
    ],
    testFile: "./src/core/membership/witness-list.test.ts",
    testName: "whose majority is on the other side",
  },
  {
    bug: "a returning witness counts at once",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: '(before ?? "entering")',
        replacement: '(before ?? "member")',
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "retired machines form no quorum",
  },
  {
    bug: "a returning witness counts before a quorum has listed it",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: 'one !== undefined && one !== "retiring"',
        replacement: 'one !== "retiring"',
      },
    ],
    testFile: "./src/core/membership/witness-list.test.ts",
    testName: "only after a quorum has listed it",
  },
  {
    bug: "an outdated witness list forms a quorum with nodes that know better",
    patches: [
      {
        file: "core/membership/witness-quorum.ts",
        original: "witnesses.has(one)",
        replacement: "survey.has(one)",
      },
    ],
    testFile: "./src/core/membership/witness-list.test.ts",
    testName: "does not count for the quorum of an outdated one",
  },
  {
    bug: "new machines evict dead witnesses",
    patches: [
      {
        file: "core/membership/witness-list.ts",
        original: "counts.member < reach &&",
        replacement: "counts.member + counts.new < reach &&",
      },
    ],
    testFile: "./src/core/membership/witness-list.test.ts",
    testName: "evict no member",
  },
  {
    bug: "a minority changes the fleet's keys after a long partition",
    patches: [
      {
        file: "node/fleet/trust/forgotten-nodes.ts",
        original: "listed.up + lost.length > listed.staying",
        replacement: "false",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "needs --force to forget",
  },
  {
    bug: "with partial views, a minority takes itself for the whole fleet after a day",
    patches: [
      {
        file: "node/fleet/trust/partial-rotation.ts",
        original: " && this.#ports.witnessList.absent().length === 0",
        replacement: "",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "only the majority lowers the fleet size",
  },
  {
    bug: "node forget does not find a witness that only other nodes know",
    patches: [
      {
        file: "node/fleet/trust/forgotten-nodes.ts",
        original: "...absent.filter(({ id }) => !met.has(id))",
        replacement: "",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "needs --force to forget",
  },
  {
    bug: "a minority creates a shared volume after a long partition",
    patches: [
      {
        file: "node/fleet/directory/volume-locations.ts",
        original: " && hasQuorum(this.#ports, refOf(volume).key)",
        replacement: "",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "the creation of a shared volume",
  },
  {
    bug: "a minority holds a floating IP as the majority after a long partition",
    patches: [{ file: "addons/floating-ip/holder.ts", original: "dead + lost)", replacement: "dead)" }],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "the holder of a floating IP",
  },
  {
    bug: "a minority prunes the loaded images of the other side",
    patches: [{ file: "node/modules.ts", original: "refuseMinority(ports.witnessList);", replacement: "" }],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "need loaded images",
  },
  {
    bug: "an upgrade turns the long-dead machines of the member cache into witnesses",
    patches: [
      {
        file: "node/fleet/witnesses/witness-list.ts",
        original: "if (!isUnlisted || isComplete) await",
        replacement: "await",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "after an upgrade",
  },
  {
    bug: "each restart lists the machines that died long ago",
    patches: [
      {
        file: "node/fleet/membership/membership.ts",
        original: "this.#cache.markDropped(event.member);",
        replacement: ";",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "are not listed again after a later restart",
  },
  {
    bug: "a machine that died before a restart is listed after every later one",
    patches: [
      {
        file: "node/fleet/membership/member-cache.ts",
        original: "unseen().forEach(",
        replacement: "unseen().slice(0, 0).forEach(",
      },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "are not listed again after a later restart",
  },
  {
    bug: "a confirmation covers a stopped agent's machine once the member list has dropped it",
    patches: [
      {
        file: "node/fleet/membership/member-cache.ts",
        original: '...member, status: "dead",',
        replacement: '...member, meta: { ...member.meta, shutdown: { staying: [] } }, status: "dead",',
      },
    ],
    testFile: "./sim/fleet/lost-are-off.test.ts",
    testName: "after a day and after restarts",
  },
  {
    bug: "a machine that missed the stop of an agent confirms that its machine is off",
    patches: [
      { file: "node/fleet/lost-nodes/confirm-off.ts", original: "response.stopped ?? []", replacement: "[]" },
    ],
    testFile: "./sim/fleet/lost-are-off.test.ts",
    testName: "that missed the stop of an agent",
  },
  {
    bug: "a key change shuts out an absent machine that its coordinator has never met",
    patches: [
      { file: "node/fleet/trust/forgotten-nodes.ts", original: "...agreement.known", replacement: "" },
    ],
    testFile: "./sim/fleet/witnesses.test.ts",
    testName: "that it has never met",
  },
];
