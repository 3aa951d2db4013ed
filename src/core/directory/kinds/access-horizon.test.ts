import { afterAll, beforeAll, expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import { deadChangeLimits, nextHorizon, withinHorizon } from "./access-horizon.ts";
import { access, changedAccess, grantOf, withMark, type AccessEntry } from "./access.ts";

const productionLimits = { ...deadChangeLimits };
beforeAll(() => void Object.assign(deadChangeLimits, { max: 40, kept: 20 }));
afterAll(() => void Object.assign(deadChangeLimits, productionLimits));

const viewer = { role: "viewer", sinceMs: 0, by: "root" } as const;
const granted = (name: string, above: number, writer = "a"): AccessEntry =>
  changedAccess({ name, changes: [] }, writer, viewer, above);
/** Enough revocations for a horizon, with counts from `above`. */
const revocations = (above: number): AccessEntry[] =>
  Array.from({ length: deadChangeLimits.max }, (_, at) =>
    changedAccess({ name: `u${at}`, changes: [] }, "a", "taken-back", above + at),
  );
const horizonFor = (all: readonly AccessEntry[]): AccessEntry => defined(nextHorizon(all), "a horizon");
const usersIn = (all: readonly AccessEntry[]): string[] =>
  withinHorizon(all).flatMap((entry) => grantOf(entry)?.name ?? []);

test("30 years of daily tokens, each from a new agent run, leave a bounded record", () => {
  let all: readonly AccessEntry[] = [granted("ann", 0)];
  let most = 0;
  for (let month = 0; month < 360; month++) {
    for (let day = month * 30; day < (month + 1) * 30; day++) {
      const [name, token] = [day % 2 === 0 ? "ci" : `ci${day}`, { sha256: "0".repeat(64), expiresMs: day }];
      const known = all.find((entry) => entry.name === name) ?? { name, changes: [] };
      const entry = changedAccess(known, `run${day}`, { ...viewer, token }, 10 * day);
      all = [...all.filter((other) => other !== known), withMark(entry, "expired", token, 0)];
    }
    most = Math.max(most, all.flatMap(({ changes }) => changes).length);
    const next = nextHorizon(all);
    if (next !== undefined)
      all = withinHorizon([next, ...all.filter(({ horizon }) => horizon === undefined)]);
  }
  expect(most).toBeLessThan(deadChangeLimits.max + 100);
  expect(usersIn(all)).toContain("ann");
});

test("two horizons merge in either order, and keep only the grants that both have", () => {
  const [ann, bob, late] = [granted("ann", 0), granted("bob", 0), granted("late", 4_000)];
  const stale = horizonFor([ann, bob, ...revocations(10)]);
  const fresh = horizonFor([ann, late, ...revocations(5_000)]);
  const merged = access.merge(stale, fresh);
  expect(access.text(access.merge(fresh, stale))).toBe(access.text(merged));
  expect(access.merge(merged, stale)).toBe(merged);
  expect(usersIn([merged, ann, bob, late])).toEqual(["ann", "late"]);
});

test("an old revocation stays as long as the concurrent grant that it cancels", () => {
  const ann = access.merge(changedAccess(granted("ann", 0), "a", "taken-back"), granted("ann", 9_000, "b"));
  expect(usersIn([horizonFor([ann, ...revocations(10)]), ann])).toEqual([]);
});
