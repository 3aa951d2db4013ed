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
  step({ kind: "start", copies: [] }, 0);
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

/** Reads an index on n1, where each node has the given number of tombstones. */
function readIndex(counts: Readonly<Record<string, number>>) {
  const index = { kind: "index", key: ref.key } as const;
  const machines = new Map<string, DirectoryMachine>();
  for (const [id, length] of Object.entries(counts)) {
    const tombstone = { id: ref.key, epoch: 1, version: 1, lineage: "a", isPresent: false };
    const entries = Array.from({ length }, (_, at) => ({ ...tombstone, name: `web-${1_000 + at}` }));
    const machine = new DirectoryMachine({ id, rng: createRng(1) }, directoryDefaults);
    machine.step({ kind: "start", copies: [{ record: { ...index, entries }, gone: [] }] }, 0);
    machine.step({ kind: "members-changed", live: Object.keys(counts) }, 0);
    machines.set(id, machine);
  }
  const senders: string[] = [];
  let reply: object | undefined;
  const step = (id: string, input: DirectoryInput): void => {
    for (const effect of machines.get(id)?.step(input, 0) ?? []) {
      if (effect.kind === "reply")
        reply = { size: effect.record?.entries.length, from: effect.respondents.toSorted() };
      if (effect.kind !== "send") continue;
      if (effect.message.kind === "found" && effect.message.copy !== undefined) senders.push(id);
      step(effect.to, { kind: "message", from: id, message: effect.message });
    }
  };
  step("n1", { kind: "get", requestId: 1, ref: index });
  return { reply, senders, sizes: [...machines.values()].map((one) => one.held(index)?.entries.length) };
}

test("a get of a large record transfers no copy if all copies are equal", () => {
  expect(readIndex({ n1: 200, n2: 200, n3: 200 })).toMatchObject({
    reply: { size: 200, from: ["n1", "n2", "n3"] },
    senders: [],
  });
});

test("a get of a large record transfers the copy that differs, and repairs the others", () => {
  expect(readIndex({ n1: 200, n2: 200, n3: 201 })).toEqual({
    reply: { size: 201, from: ["n1", "n2", "n3"] },
    senders: ["n3"],
    sizes: [201, 201, 201],
  });
});
