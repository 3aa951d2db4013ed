import { expect, test } from "bun:test";
import { isIsolated, shouldAnnounce, shouldHold, type AnnouncerState, type HolderState } from "./holder.ts";

const steady = {
  isRouted: false,
  isHeld: true,
  sinceStartMs: 60_000,
  sinceAnnouncementMs: Infinity,
  sinceAgentMs: 0,
};

test.each<[string, Partial<HolderState>, boolean]>([
  ["a new replica takes the address from its predecessor", { sinceStartMs: 0, sinceAnnouncementMs: 0 }, true],
  ["an old replica yields to an announcement", { sinceAnnouncementMs: 0 }, false],
  [
    "one lost announcement does not bring the address back",
    { isHeld: false, sinceAnnouncementMs: 1_010 },
    false,
  ],
  ["the address comes back when the announcements end", { isHeld: false, sinceAnnouncementMs: 2_000 }, true],
  ["without an agent, the address stays until a successor announces it", { sinceAgentMs: 600_000 }, true],
  ["without an agent, the address does not come back", { isHeld: false, sinceAgentMs: 10_000 }, false],
  ["a routed address survives an agent restart", { isRouted: true, sinceAgentMs: 60_000 }, true],
  ["a routed address is dropped when the agent stays away", { isRouted: true, sinceAgentMs: 66_000 }, false],
])("%s", (_name, change, isHeld) => {
  expect(shouldHold({ ...steady, ...change })).toBe(isHeld);
});

test.each<[string, Partial<AnnouncerState>, boolean]>([
  ["an isolated replica does not announce", {}, false],
  ["a replica that reaches another node announces", { isIsolated: false }, true],
  ["the last surviving machine announces its takeover", { sinceStartMs: 2_000 }, true],
  ["an isolated replica announces an address that it has taken back", { hasYielded: true }, true],
])("%s", (_name, change, announces) => {
  expect(shouldAnnounce({ sinceStartMs: 60_000, isIsolated: true, hasYielded: false, ...change })).toBe(
    announces,
  );
});

test("a node is isolated only if it has declared all of at least two other nodes dead", () => {
  expect(isIsolated({ alive: 1, suspect: 0, dead: 2 })).toBe(true);
  expect(isIsolated({ alive: 1, suspect: 0, dead: 1 })).toBe(false);
  expect(isIsolated({ alive: 1, suspect: 1, dead: 2 })).toBe(false);
  expect(isIsolated({ alive: 2, suspect: 0, dead: 3 })).toBe(false);
});
