/** Tests of the hints and notes with which commands guide a new user, against an in-memory fleet. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import type { CohortView } from "../../model/views.ts";
import { formatTolerance } from "../deployments/status/cohort.ts";
import { formatExamination } from "../machine/doctor.ts";

let node: MemoryNode;
beforeEach(async () => void (node = await createMemoryNode()));
afterEach(() => node.close());

test.each([
  ["scale api three", "muster: invalid <replicas>: 'three' is not a whole number"],
  ["events api --since 10m", "is not a log index such as 12 or 1.12; muster audit --since"],
  ["cohort api", "next: did you mean muster cohort show api?\n"],
  ["rollback web", "use muster rollout undo NAME"],
  ["cohort ls", "--help lists the commands"],
  ["cohort shwo", "(Did you mean show?)"],
  ["chaos web --kill leadr", "replica, holder, leader, agent, majority, all-but-one."],
  // The error about --rounds shows that the old name of `leader` was accepted.
  ["chaos web --kill steward --rounds 0", "--rounds must be between"],
])("muster %s explains the usage error", async (line, text) => {
  expect(await node.muster(line)).toMatchObject({ code: 2, errors: expect.stringContaining(text) });
});

test("the help of one add-on has no examples of other add-ons", async () => {
  const { out } = await node.muster("add entrance --help");
  expect(out).toContain("muster add ingress mail=");
  expect(out).not.toContain("muster add tasks");
  expect((await node.muster("add --help")).out).toContain("muster add tasks");
});

test("events reports a failed version without suggesting muster events", async () => {
  await node.muster("apply -f - --wait", "{name: web, image: web}");
  await node.muster("apply -f - --wait", "{name: web, image: web, entrypoint: [exit, 3]}");
  await waitFor(
    "the update is rolled back",
    async () => (await node.muster("inspect web")).out.includes("muster events") || undefined,
  );
  const { errors } = await node.muster("events web");
  expect(errors).toContain("problem: version 2 failed");
  expect(errors).not.toContain("muster events");
});

test("stats explains an empty table", async () => {
  expect((await node.muster("stats")).errors).toBe("note: no matching container is running\n");
  expect((await node.muster("stats --json")).errors).toBe("");
});

test("doctor suggests muster up only if no agent is running", () => {
  expect(formatExamination({ ok: true, findings: [] }, false)).toContain("muster up --detach");
  expect(formatExamination({ ok: true, findings: [] }, true)).toEndWith("This machine's agent is running.\n");
});

test("cohort show distinguishes a lost quorum from a quorum without a spare voter", () => {
  const voters = (...statuses: CohortView["members"][number]["status"][]): CohortView["members"] =>
    statuses.map((status, at) => ({ node: `${at}`, name: `n${at}`, roles: ["voter"], status }));
  expect(formatTolerance({ tolerates: 0, members: voters("alive", "alive", "dead") })).toBe(
    "no loss of a voter",
  );
  expect(formatTolerance({ tolerates: 0, members: voters("alive", "dead", "dead") })).toContain("no quorum");
});
