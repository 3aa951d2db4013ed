import { expect, test } from "bun:test";
import { acceptsRollback, createMemberDelayMs, VoterMachine, type VoterInput } from "./voter.ts";

const durable: VoterInput = { kind: "durable" };
const needed: VoterInput = { kind: "needed" };
const takenBack: VoterInput = { kind: "taken-back" };

function play(inputs: readonly VoterInput[], isBootstrapping = true) {
  const machine = new VoterMachine({ isBootstrapping });
  const effects = inputs.flatMap((input) => machine.step(input, 1_000));
  return { machine, effects: effects.map((effect) => (effect.kind === "make" ? effect : effect.kind)) };
}

test("F1: a voter acks once the cohort is on disk, and creates its member after a delay", () => {
  expect(play([{ kind: "timeout" }]).effects).toEqual([]);
  const { machine, effects } = play([durable]);
  expect(effects).toEqual(["acknowledge"]);
  expect(machine.deadline()).toBe(1_000 + createMemberDelayMs);
  expect(machine.step({ kind: "timeout" }, 1_000 + createMemberDelayMs - 1)).toEqual([]);
  expect(machine.step({ kind: "timeout" }, 1_000 + createMemberDelayMs)).toEqual([
    { kind: "make", isToLead: false },
  ]);
  expect(machine.deadline()).toBeUndefined();
  expect(machine.step(needed, 2_000)).toEqual([]);
});

test("a member is created on demand, but never before it is on disk", () => {
  const made = { kind: "make", isToLead: false } as const;
  expect(play([needed]).effects).toEqual([]);
  expect(play([needed, durable]).effects).toEqual(["acknowledge", made]);
  expect(play([durable, needed]).effects).toEqual(["acknowledge", made]);
  expect(play([durable], false).effects).toEqual(["acknowledge", made]);
});

test("the first leader starts to lead when its member is created, and immediately if it has more work", () => {
  const later = play([durable, { kind: "founded", isUrgent: false }]);
  expect(later.effects).toEqual(["acknowledge"]);
  expect(later.machine.step(needed, 1_001)).toEqual([{ kind: "make", isToLead: true }]);
  const leading = { kind: "make", isToLead: true } as const;
  expect(play([durable, { kind: "founded", isUrgent: true }]).effects).toEqual(["acknowledge", leading]);
});

test("F8: a rollback before the member is created deletes the state immediately and suppresses a pending ack", () => {
  expect(play([takenBack]).effects).toEqual([]);
  expect(play([takenBack, durable]).effects).toEqual(["forget"]);
  expect(play([takenBack, needed, durable, needed]).effects).toEqual(["forget"]);
  expect(play([durable, takenBack]).effects).toEqual(["acknowledge", "forget"]);
  // A node that joins an existing cohort is not part of its bootstrap, and ignores the rollback.
  expect(play([takenBack, durable], false).effects).toEqual([
    "acknowledge",
    { kind: "make", isToLead: false },
  ]);
});

test("F8: a voter accepts a rollback from the bootstrap node until it has voted, then only from its leader", () => {
  const member = { isUntouched: true, hasVoted: false, leader: undefined };
  expect(acceptsRollback(member, "sponsor")).toBe(true);
  expect(acceptsRollback({ ...member, hasVoted: true }, "sponsor")).toBe(false);
  expect(acceptsRollback({ ...member, hasVoted: true, leader: "leader" }, "sponsor")).toBe(false);
  expect(acceptsRollback({ ...member, hasVoted: true, leader: "leader" }, "leader")).toBe(true);
  expect(acceptsRollback({ ...member, isUntouched: false }, "sponsor")).toBe(false);
});
