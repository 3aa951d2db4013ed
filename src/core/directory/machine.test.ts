import { expect, test } from "bun:test";
import type { Charter } from "../../model/charter.ts";
import { createRng } from "../rng.ts";
import { DirectoryMachine } from "./machine.ts";
import { directoryDefaults, type DirectoryEffect, type DirectoryInput } from "./protocol.ts";

const charter: Charter = {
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
const ref = { kind: "charter", key: charter.deployment } as const;

/** One that holds nothing, and asked another node for the charter at 0. */
function asking() {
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
    copy: { record: { kind: "charter", key: charter.deployment, entries: [charter] }, gone: [] },
  } as const;
  return { replies, answer: { kind: "message", from: "n2", message: found } as const };
}

test("who is asked and says nothing in time is not waited for", () => {
  const { replies } = asking();
  expect(replies({ kind: "timeout" }, directoryDefaults.getTimeoutMs)).toEqual([
    { kind: "reply", requestId: 7, record: undefined, isWhole: false, heard: ["n1"] },
  ]);
});

test("an answer that came while this process stood still counts, though the timer is told first", () => {
  const { replies, answer } = asking();
  expect(replies({ kind: "timeout" }, 60_000)).toEqual([]);
  expect(replies(answer, 60_001)).toMatchObject([{ requestId: 7, record: { entries: [charter] } }]);
});

test("after a standstill nobody is waited for longer than usual", () => {
  const { replies } = asking();
  replies({ kind: "timeout" }, 60_000);
  expect(replies({ kind: "timeout" }, 60_000 + directoryDefaults.getTimeoutMs)).toHaveLength(1);
});
