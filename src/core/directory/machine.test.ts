import { expect, test } from "bun:test";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { createRng } from "../rng.ts";
import { DirectoryMachine } from "./machine.ts";
import { directoryDefaults, type DirectoryEffect, type DirectoryInput } from "./protocol.ts";

const cohortRecord: CohortRecord = {
  deployment: "d".repeat(32),
  namespace: "shop",
  name: "web",
  group: "g",
  epoch: 1,
  version: 1,
  founder: "n2",
  voters: [],
  deleted: false,
};
const ref = { kind: "charter", key: cohortRecord.deployment } as const;

/** Returns a machine without records that requested a deployment's record from another node at time 0. */
function pending() {
  const machine = new DirectoryMachine({ id: "n1", rng: createRng(1) }, directoryDefaults);
  const step = (input: DirectoryInput, now: number): readonly DirectoryEffect[] => machine.step(input, now);
  step({ kind: "start", records: [] }, 0);
  step({ kind: "members-changed", live: ["n1", "n2"] }, 0);
  const effects = step({ kind: "get", requestId: 7, ref }, 0);
  const [sequence = 0] = effects.flatMap((effect) =>
    effect.kind === "send" && effect.message.kind === "fetch" ? effect.message.sequence : [],
  );
  const replies = (input: DirectoryInput, now: number) =>
    step(input, now).filter(({ kind }) => kind === "reply");
  const found = {
    kind: "found",
    sequence,
    copy: { record: { kind: "charter", key: cohortRecord.deployment, entries: [cohortRecord] }, gone: [] },
  } as const;
  return { replies, answer: { kind: "message", from: "n2", message: found } as const };
}

test("a get completes at its timeout when a node does not respond", () => {
  const { replies } = pending();
  expect(replies({ kind: "timeout" }, directoryDefaults.getTimeoutMs)).toEqual([
    { kind: "reply", requestId: 7, record: undefined, isComplete: false, respondents: ["n1"] },
  ]);
});

test("a response that arrived during a process pause counts, even if the timer fires first", () => {
  const { replies, answer } = pending();
  expect(replies({ kind: "timeout" }, 60_000)).toEqual([]);
  expect(replies(answer, 60_001)).toMatchObject([{ requestId: 7, record: { entries: [cohortRecord] } }]);
});

test("after a pause, a get waits only one more timeout", () => {
  const { replies } = pending();
  replies({ kind: "timeout" }, 60_000);
  expect(replies({ kind: "timeout" }, 60_000 + directoryDefaults.getTimeoutMs)).toHaveLength(1);
});
