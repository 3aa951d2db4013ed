import { describe, expect, test } from "bun:test";
import type { NodeId } from "../../model/ids.ts";
import { fleetOf } from "./fleet.ts";
import { initialCohortState } from "./bootstrap.ts";
import type { CohortState } from "./state.ts";
import { countMissingVoters, planVoters, successorsOf, toleranceNotes, votersTarget } from "./voters.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { nextVersion, simulateNewHostnameField } from "./testing/next-version.ts";

interface Situation {
  readonly alive: string;
  readonly suspect?: string;
  readonly dead?: string;
  /** Nodes that left gracefully. */
  readonly left?: string;
  /** Live nodes that are leaving. */
  readonly leaving?: string;
  readonly drained?: string;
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

function fleetIn({ alive, suspect, dead, left, leaving = "", drained = "" }: Situation) {
  const free = { cpuMillis: 0, memoryBytes: 0 };
  return fleetOf({
    alive: named(alive).map((node) => ({
      ...node,
      free,
      isLeaving: (leaving + drained).includes(node.id),
      isDraining: drained.includes(node.id),
    })),
    suspect: named(suspect),
    dead: [...named(dead), ...named(left).map((node) => ({ ...node, hasLeft: true }))],
  });
}

function stateIn({ voters, replicas, holders }: Situation): CohortState {
  const state = initialCohortState({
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
    ["a single node is the only voter", { alive: "a", voters: "a" }, undefined],
    ["the second node keeps a copy without a vote", { alive: "ab", voters: "a" }, "learn b"],
    [
      "the second node stays a learner",
      { alive: "ab", voters: "a", learners: "b", caughtUp: "b" },
      undefined,
    ],
    [
      "a third node joins as a second learner",
      { alive: "abc", voters: "a", learners: "b", caughtUp: "b" },
      "learn c",
    ],
    [
      "one learner is not promoted alone, to keep the count odd",
      { alive: "abc", voters: "a", learners: "bc", caughtUp: "b" },
      undefined,
    ],
    [
      "two caught-up learners are promoted together",
      { alive: "abc", voters: "a", learners: "bc", caughtUp: "bc" },
      "promote bc",
    ],
    [
      "five nodes and five replicas get five voters",
      { alive: "abcde", voters: "abc", replicas: 5 },
      "learn de",
    ],
    [
      "nodes with replicas are preferred",
      { alive: "abcdef", voters: "abc", replicas: 5, holders: "fe" },
      "learn ef",
    ],
    ["a dead voter's replacement joins as a learner", { alive: "abd", dead: "c", voters: "abc" }, "learn d"],
    [
      "the promotion removes the dead voter",
      { alive: "abd", dead: "c", voters: "abc", learners: "d", caughtUp: "d" },
      "promote d, remove c",
    ],
    [
      "a learner that lags is not promoted",
      { alive: "abd", dead: "c", voters: "abc", learners: "d" },
      undefined,
    ],
    ["a dead voter without a replacement stays", { alive: "ab", dead: "c", voters: "abc" }, undefined],
    [
      "a voter that left is removed without a replacement",
      { alive: "bc", left: "a", voters: "abc" },
      "remove ac",
    ],
    [
      "a leaving voter is removed without a replacement",
      { alive: "bc", leaving: "b", left: "a", voters: "abc" },
      "remove ab",
    ],
    ["a voter that left is replaced if possible", { alive: "bcd", left: "a", voters: "abc" }, "learn d"],
    ["five voters shrink to three", { alive: "bcde", left: "a", voters: "abcde", replicas: 5 }, "remove ae"],
    [
      "shrinking keeps live voters",
      { alive: "bcd", dead: "e", left: "a", voters: "abcde", replicas: 5 },
      "remove ae",
    ],
    ["a suspect is not replaced", { alive: "abd", suspect: "c", voters: "abc" }, undefined],
    [
      "shrinking keeps caught-up voters",
      { alive: "bcde", left: "a", behind: "b", voters: "abcde", replicas: 5 },
      "remove ab",
    ],
    [
      "shrinking waits for enough caught-up voters",
      { alive: "bcde", left: "a", behind: "bc", voters: "abcde", replicas: 5 },
      undefined,
    ],
    ["scaling down removes no voter", { alive: "abcde", voters: "abcde", replicas: 1 }, undefined],
    ["nothing changes without a quorum", { alive: "ad", dead: "bc", voters: "abc" }, undefined],
    [
      "a lost learner is removed when its replacement joins",
      { alive: "abe", dead: "cd", voters: "abc", learners: "d" },
      "learn e, remove d",
    ],
    [
      "a surplus learner is removed",
      { alive: "abcd", voters: "abc", learners: "d", caughtUp: "d" },
      "remove d",
    ],
    [
      "replacement and growth share one change if possible",
      { alive: "abdef", dead: "c", voters: "abc", replicas: 5, learners: "def", caughtUp: "def" },
      "promote def, remove c",
    ],
    [
      "replacement comes before growth otherwise",
      { alive: "abdef", dead: "c", voters: "abc", replicas: 5, learners: "def", caughtUp: "de" },
      "promote d, remove c",
    ],
    [
      "a leaving voter is replaced by the learner",
      { alive: "ab", leaving: "a", voters: "a", learners: "b", caughtUp: "b" },
      "promote b, remove a",
    ],
    [
      "a leaving voter's replacement joins as a learner",
      { alive: "abcd", leaving: "a", voters: "abc" },
      "learn d",
    ],
    [
      "a leaving node does not replace a leaving voter",
      { alive: "abcd", leaving: "ad", voters: "abc" },
      "remove ac",
    ],
    [
      "H17: a voter that lost its log becomes a learner",
      { alive: "abc", voters: "abc", forgetful: "c" },
      "learn c",
    ],
    [
      "that demotion precedes replacing a dead voter",
      { alive: "abcdf", dead: "e", voters: "abcde", replicas: 5, forgetful: "c" },
      "learn c",
    ],
    [
      "a demoted voter is promoted once it has caught up",
      { alive: "abc", voters: "ab", learners: "c", caughtUp: "c" },
      "promote c",
    ],
    [
      "a demoted fifth voter is promoted after a scale-down too",
      { alive: "abcde", voters: "abcd", learners: "e", caughtUp: "e" },
      "promote e",
    ],
    [
      "a leaving learner is not promoted",
      { alive: "abd", dead: "c", leaving: "d", voters: "abc", learners: "d", caughtUp: "d" },
      "remove d",
    ],
    [
      "without a replacement, fewer voters remain",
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

test("the last node of a larger fleet is not called a fleet of one", () => {
  const notes = (lost: Partial<Situation>) =>
    toleranceNotes(letters("a"), fleetIn({ alive: "a", voters: "a", ...lost }), {});
  expect(notes({ dead: "bc" })).toEqual(["only one node responds: no further loss is tolerated"]);
  expect(notes({ left: "bc" })).toEqual(["one node: no loss is tolerated"]);
});

describe("a drained node", () => {
  const learner = (node: string) => ({ learners: node, caughtUp: node });
  test.each<[string, Situation, string | undefined]>([
    ["votes without a replacement", { alive: "abc", drained: "c", voters: "abc" }, undefined],
    ["votes beside a dead voter", { alive: "ac", dead: "b", drained: "c", voters: "abc" }, undefined],
    [
      "is replaced by a spare node",
      { alive: "abcd", drained: "bc", voters: "abc", ...learner("d") },
      "promote d, remove b",
    ],
    [
      "is replaced after a dead voter",
      { alive: "abd", dead: "c", drained: "b", voters: "abc", ...learner("d") },
      "promote d, remove c",
    ],
    ["does not replace a drained voter", { alive: "abcd", drained: "cd", voters: "abc" }, undefined],
    ["replaces a dead voter", { alive: "abd", dead: "c", drained: "d", voters: "abc" }, "learn d"],
    ["replaces a leaving voter", { alive: "abcd", leaving: "c", drained: "d", voters: "abc" }, "learn d"],
    ["is the last choice", { alive: "abde", dead: "c", drained: "d", voters: "abc" }, "learn e"],
    ["helps a sole voter to grow to three", { alive: "abc", drained: "c", voters: "a" }, "learn bc"],
    [
      "keeps its vote as the cohort grows",
      { alive: "abc", drained: "a", voters: "a", ...learner("bc") },
      "promote bc",
    ],
    [
      "is not needed among five voters",
      { alive: "abcde", drained: "b", voters: "abcde", replicas: 5 },
      "remove be",
    ],
    [
      "is not added to reach five voters",
      { alive: "abcde", drained: "b", voters: "acd", replicas: 5 },
      undefined,
    ],
    [
      "hands the only vote to the other of two nodes",
      { alive: "ab", drained: "a", voters: "a", ...learner("b") },
      "promote b, remove a",
    ],
    ["keeps the second copy of the log", { alive: "ab", drained: "a", voters: "b" }, "learn a"],
    [
      "keeps the only vote if both nodes are drained",
      { alive: "ab", drained: "ab", voters: "a", ...learner("b") },
      undefined,
    ],
    [
      "takes the only vote from a leaving node",
      { alive: "ab", leaving: "a", drained: "b", voters: "a", ...learner("b") },
      "promote b, remove a",
    ],
  ])("%s", (_why, situation, expected) => {
    expect(plan(situation)).toBe(expected);
  });

  test("succeeds only a leaving leader that has no other successor", () => {
    const successors = (leaving: string, drained: string): string =>
      successorsOf("a", letters("abc"), fleetIn({ alive: "abc", voters: "abc", leaving, drained })).join("");
    expect([successors("a", "b"), successors("a", "bc"), successors("", "abc")]).toEqual(["c", "bc", ""]);
  });
});

test.each([
  ["a", "ab", 0],
  ["a", "abcde", 2],
  ["abc", "ab", 0],
  ["abc", "abd", 1],
  ["abc", "a", 1],
])("with the voters %s and the live nodes %s, a store lacks %d", (voters, up, missing) => {
  expect(countMissingVoters(letters(voters), (node) => up.includes(node), up.length)).toBe(missing);
});
