import { describe, expect, test } from "bun:test";
import type { NodeId } from "../../model/ids.ts";
import { fleetOf } from "./fleet.ts";
import { foundingState } from "./founding.ts";
import type { CohortState } from "./state.ts";
import { planVoters, toleranceNotes, votersTarget } from "./voters.ts";
import { singleContainer } from "../../model/template.ts";
import { nextVersion, simulateNewHostnameField } from "./testing/next-version.ts";

interface Situation {
  readonly alive: string;
  readonly suspect?: string;
  readonly dead?: string;
  /** Nodes that left gracefully. */
  readonly left?: string;
  /** Live nodes that are leaving. */
  readonly leaving?: string;
  readonly voters: string;
  /** Voters that lost part of their log. */
  readonly forgetful?: string;
  readonly learners?: string;
  readonly caughtUp?: string;
  /** Voters that lack much of the log. */
  readonly behind?: string;
  readonly replicas?: number;
  readonly holders?: string;
}

const letters = (word = ""): NodeId[] => [...word];
const named = (word = "") => letters(word).map((id) => ({ id, name: id }));

function fleetIn({ alive, suspect, dead, left, leaving }: Situation) {
  const free = { cpuMillis: 0, memoryBytes: 0 };
  return fleetOf({
    alive: named(alive).map((node) => ({ ...node, free, isLeaving: leaving?.includes(node.id) === true })),
    suspect: named(suspect),
    dead: [...named(dead), ...named(left).map((node) => ({ ...node, hasLeft: true }))],
  });
}

function stateIn({ voters, replicas, holders }: Situation): CohortState {
  const state = foundingState({
    group: "g",
    deployment: "d".repeat(32),
    epoch: 1,
    founder: "a",
    spec: {
      namespace: "shop",
      name: "web",
      replicas: replicas ?? 1,
      template: singleContainer({ image: "web" }, { stopTimeoutMs: 0 }),
    },
    templateHash: "t",
    voters: letters(voters),
    requestId: "founding",
    atMs: 0,
  });
  const promises = letters(holders).map(
    (node, replica) =>
      [
        node,
        {
          id: node,
          replica,
          node,
          templateHash: "t",
          stage: "promised",
          phase: "running",
          seq: 1,
          ready: true,
          restarts: 0,
          sinceMs: 0,
          containers: [],
        },
      ] as const,
  );
  return { ...state, promises: new Map(promises) };
}

function plan(situation: Situation): string | undefined {
  const fleet = fleetIn(situation);
  const change = planVoters({
    state: stateIn(situation),
    voters: letters(situation.voters),
    learners: letters(situation.learners),
    fleet,
    isLost: (node) => fleet.dead.has(node),
    caughtUp: new Set(letters(situation.voters + (situation.caughtUp ?? ""))).difference(
      new Set(letters(situation.behind)),
    ),
    forgetful: new Set(letters(situation.forgetful)),
  });
  if (change === undefined) return undefined;
  const part = (sign: string, nodes: readonly NodeId[]): string =>
    nodes.length > 0 ? `${sign}${nodes.join("")}` : "";
  return [
    part("learn ", change.addLearners),
    part("promote ", change.promote),
    part("remove ", change.remove),
  ]
    .filter((text) => text !== "")
    .join(", ");
}

test("a machine that does not support the spec does not become a member", () => {
  using _field = simulateNewHostnameField();
  const plain = stateIn({ alive: "abc", voters: "a" });
  const spec = { ...plain.spec, template: { ...plain.spec.template, hostname: "web" } };
  const free = { cpuMillis: 0, memoryBytes: 0 };
  const alive = [..."abc"].map((id) => ({
    id,
    name: id,
    free,
    protocol: id === "b" ? nextVersion - 1 : nextVersion,
  }));
  const learnersOf = (state: CohortState): readonly NodeId[] | undefined =>
    planVoters({
      ...{
        state,
        voters: ["a"],
        learners: [],
        isLost: () => false,
        caughtUp: new Set(),
        forgetful: new Set(),
      },
      fleet: fleetOf({ alive, suspect: [], dead: [] }),
    })?.addLearners;
  expect(learnersOf(plain)).toEqual(["b", "c"]);
  expect(learnersOf({ ...plain, spec })).toEqual(["c"]);
});

test("the target number of voters is 1, 3 or 5", () => {
  expect([1, 2, 3, 4, 5, 100].map((nodes) => votersTarget(nodes, 9))).toEqual([1, 1, 3, 3, 5, 5]);
  expect(votersTarget(100, 4)).toBe(3);
});

describe("H9: voters are added and replaced one change at a time", () => {
  test.each<[string, Situation, string | undefined]>([
    ["one node is enough for itself", { alive: "a", voters: "a" }, undefined],
    ["the second node keeps a copy without a vote", { alive: "ab", voters: "a" }, "learn b"],
    ["and stays without a vote", { alive: "ab", voters: "a", learners: "b", caughtUp: "b" }, undefined],
    [
      "with a third node both are to vote",
      { alive: "abc", voters: "a", learners: "b", caughtUp: "b" },
      "learn c",
    ],
    [
      "one alone is not promoted: two voters are worse than one",
      { alive: "abc", voters: "a", learners: "bc", caughtUp: "b" },
      undefined,
    ],
    ["both together are", { alive: "abc", voters: "a", learners: "bc", caughtUp: "bc" }, "promote bc"],
    ["five when fleet and deployment have five", { alive: "abcde", voters: "abc", replicas: 5 }, "learn de"],
    ["holders are preferred", { alive: "abcdef", voters: "abc", replicas: 5, holders: "fe" }, "learn ef"],
    ["a dead voter's place is learned first", { alive: "abd", dead: "c", voters: "abc" }, "learn d"],
    [
      "and changed with the promotion",
      { alive: "abd", dead: "c", voters: "abc", learners: "d", caughtUp: "d" },
      "promote d, remove c",
    ],
    ["but only when it has caught up", { alive: "abd", dead: "c", voters: "abc", learners: "d" }, undefined],
    ["a dead voter without a replacement stays", { alive: "ab", dead: "c", voters: "abc" }, undefined],
    [
      "who has left for good and has no replacement has no vote either",
      { alive: "bc", left: "a", voters: "abc" },
      "remove ac",
    ],
    ["nor who is about to", { alive: "bc", leaving: "b", left: "a", voters: "abc" }, "remove ab"],
    ["with a replacement it is replaced", { alive: "bcd", left: "a", voters: "abc" }, "learn d"],
    [
      "of five that were wanted three stay",
      { alive: "bcde", left: "a", voters: "abcde", replicas: 5 },
      "remove ae",
    ],
    ["those that are up", { alive: "bcd", dead: "e", left: "a", voters: "abcde", replicas: 5 }, "remove ae"],
    ["a suspect is not replaced", { alive: "abd", suspect: "c", voters: "abc" }, undefined],
    [
      "and have the log",
      { alive: "bcde", left: "a", behind: "b", voters: "abcde", replicas: 5 },
      "remove ab",
    ],
    ["or not at all", { alive: "bcde", left: "a", behind: "bc", voters: "abcde", replicas: 5 }, undefined],
    ["never shrunk when replicas shrink", { alive: "abcde", voters: "abcde", replicas: 1 }, undefined],
    ["nothing without a quorum", { alive: "ad", dead: "bc", voters: "abc" }, undefined],
    [
      "a lost learner leaves with its replacement's coming",
      { alive: "abe", dead: "cd", voters: "abc", learners: "d" },
      "learn e, remove d",
    ],
    [
      "a learner nobody needs any more leaves",
      { alive: "abcd", voters: "abc", learners: "d", caughtUp: "d" },
      "remove d",
    ],
    [
      "refill and growth go together when they fit",
      { alive: "abdef", dead: "c", voters: "abc", replicas: 5, learners: "def", caughtUp: "def" },
      "promote def, remove c",
    ],
    [
      "or the refill first",
      { alive: "abdef", dead: "c", voters: "abc", replicas: 5, learners: "def", caughtUp: "de" },
      "promote d, remove c",
    ],
    [
      "who leaves gives its vote to the one that followed",
      { alive: "ab", leaving: "a", voters: "a", learners: "b", caughtUp: "b" },
      "promote b, remove a",
    ],
    ["or to one that follows from now on", { alive: "abcd", leaving: "a", voters: "abc" }, "learn d"],
    ["and not to another one that leaves", { alive: "abcd", leaving: "ad", voters: "abc" }, "remove ac"],
    ["H17: a voter that forgot learns anew", { alive: "abc", voters: "abc", forgetful: "c" }, "learn c"],
    [
      "before anybody takes the place of a dead one",
      { alive: "abcdf", dead: "e", voters: "abcde", replicas: 5, forgetful: "c" },
      "learn c",
    ],
    [
      "and votes again when it has caught up",
      { alive: "abc", voters: "ab", learners: "c", caughtUp: "c" },
      "promote c",
    ],
    [
      "without a replacement fewer votes are left",
      { alive: "abc", leaving: "a", voters: "abc" },
      "remove ac",
    ],
  ])("%s", (_why, situation, expected) => {
    expect(plan(situation)).toBe(expected);
  });
});

test("a cohort with one voter in a larger fleet gets a note about that voter's loss", () => {
  const notes = toleranceNotes(letters("a"), fleetIn({ alive: "abc", voters: "a" }), {});
  expect(notes).toEqual(["one voter of 3 nodes so far: losing a stops changes for some seconds"]);
});
