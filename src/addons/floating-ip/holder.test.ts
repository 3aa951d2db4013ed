import { expect, test } from "bun:test";
import { priorityOf, shouldAnnounce, shouldHold, type HolderState } from "./holder.ts";

type Change = Partial<HolderState>;
const reaching = (alive: number, total: number) => ({ members: { alive, suspect: 0, dead: total - alive } });
const steady: HolderState = {
  isRouted: false,
  isHeld: true,
  sinceStartMs: 60_000,
  sinceTakenMs: 60_000,
  rivals: [],
  sinceAgentMs: 0,
  ...reaching(3, 3),
};
const fresh = { isHeld: false, sinceStartMs: 0 };
const claimOf = (rival: Change, ageMs = 0): Change => ({
  rivals: [{ priority: priorityOf({ ...steady, ...rival }), ageMs }],
});
const withoutPriority = { rivals: [{ priority: undefined, ageMs: 0 }] };

test.each<[string, Change, Change]>([
  ["a successor in a healthy fleet", {}, {}],
  ["the majority, against an isolated holder", reaching(1, 3), reaching(2, 3)],
  ["the larger of two minorities", reaching(1, 5), reaching(2, 5)],
  ["one of two machines, against a holder without an agent", { sinceAgentMs: 8_000 }, reaching(1, 2)],
  ["a minority, against a holder whose agent stays down", { sinceAgentMs: 66_000 }, reaching(1, 3)],
])("the address goes to %s", (_name, holder, next) => {
  expect(shouldHold({ ...steady, ...fresh, ...next, ...claimOf(holder) })).toBe(true);
  expect(shouldHold({ ...steady, ...holder, ...claimOf(next) })).toBe(false);
});

test.each<[string, Change, Change]>([
  ["an isolated machine", reaching(2, 3), reaching(1, 3)],
  ["two of five machines", reaching(3, 5), reaching(2, 5)],
  ["the other half of a fleet of two", reaching(1, 2), reaching(1, 2)],
  ["a minority, while the holder's agent restarts", { sinceAgentMs: 30_000 }, reaching(1, 3)],
])("the address moves only when the announcements end, if the rival is %s", (_name, holder, next) => {
  expect(shouldHold({ ...steady, ...fresh, ...next, ...claimOf(holder, 2_010) })).toBe(false);
  expect(shouldHold({ ...steady, isHeld: false, ...next, ...claimOf(holder, 3_000) })).toBe(true);
});

test.each<[string, Change, boolean]>([
  ["the majority ignores a minority", { ...reaching(2, 3), ...claimOf(reaching(1, 3)) }, true],
  ["the majority yields to a foreign host", { ...reaching(2, 3), ...withoutPriority }, false],
  ["a minority respects a foreign host", { ...fresh, ...reaching(1, 3), ...withoutPriority }, false],
  ["a holder in a healthy fleet yields to a foreign host", withoutPriority, false],
  ["one lost announcement does not bring the address back", { isHeld: false, ...claimOf({}, 1_010) }, false],
  ["the address comes back when the announcements end", { isHeld: false, ...claimOf({}, 2_000) }, true],
  ["without an agent, the address stays until a successor announces it", { sinceAgentMs: 600_000 }, true],
  ["without an agent, the address does not come back", { isHeld: false, sinceAgentMs: 10_000 }, false],
  ["a routed address survives an agent restart", { isRouted: true, sinceAgentMs: 60_000 }, true],
  ["a routed address is dropped when the agent stays away", { isRouted: true, sinceAgentMs: 66_000 }, false],
])("%s", (_name, change, isHeld) => {
  expect(shouldHold({ ...steady, ...change })).toBe(isHeld);
});

test.each<[string, Change, boolean]>([
  ["a minority does not announce to clients", {}, false],
  ["one of two machines announces", reaching(1, 2), true],
  ["the last surviving machine announces its takeover", { sinceTakenMs: 2_000 }, true],
  ["a minority corrects the clients' caches after a rival's claim", claimOf(reaching(1, 5)), true],
])("%s", (_name, change, announces) => {
  expect(shouldAnnounce({ ...steady, ...reaching(1, 3), ...change })).toBe(announces);
});
