/** Tests the soak test's measurement of gaps in writes, which needs no lab. */
import { describe, expect, test } from "bun:test";
import { recoveryMs, type Outage, type Placement } from "./e2e/soak/gaps.ts";

const gap = { fromMs: 100, toMs: 200 };
const healthy: Placement = { atMs: 0, voters: ["n1", "n2", "n3"], current: ["n1", "n2"] };
const down = (machine: string, fromMs: number, toMs: number): Outage => ({ machine, fromMs, toMs });
const cut = (machine: string, peer: string, toMs: number): Outage => ({ machine, peer, fromMs: 100, toMs });

describe("the recovery time of a gap in writes", () => {
  test("is the whole gap if a quorum and a current copy stay up", () => {
    expect(recoveryMs(gap, [down("n1", 100, 190), down("n4", 100, 190)], [[healthy]])).toBe(100);
  });

  test("starts when the first of two lost voters returns", () => {
    expect(recoveryMs(gap, [down("n1", 90, 160), down("n3", 110, 190)], [[healthy]])).toBe(40);
  });

  test("starts when the only current copy returns, although an outdated copy returned earlier", () => {
    const placements = [healthy, { ...healthy, atMs: 95, current: ["n1"] }, { ...healthy, atMs: 250 }];
    expect(recoveryMs(gap, [down("n2", 90, 99), down("n1", 100, 170)], [placements])).toBe(30);
  });

  test("starts when a current copy reaches a majority again", () => {
    const placements = [{ ...healthy, current: ["n1"] }];
    expect(recoveryMs(gap, [cut("n1", "n2", 150), cut("n3", "n1", 180)], [placements])).toBe(50);
    expect(recoveryMs(gap, [cut("n1", "n2", 150)], [placements])).toBe(100);
  });

  test("starts at the last return if the quorum is lost twice", () => {
    const outages = [down("n1", 100, 300), down("n2", 100, 120), down("n3", 150, 180)];
    expect(recoveryMs(gap, outages, [[healthy]])).toBe(20);
  });

  test("waits for each volume that the write needs", () => {
    const uploads = [{ ...healthy, current: ["n4"] }];
    expect(recoveryMs(gap, [down("n4", 100, 175)], [[healthy], uploads])).toBe(25);
  });

  test("is zero if the write succeeds before the quorum returns", () => {
    expect(recoveryMs(gap, [down("n2", 100, 300), down("n3", 100, Infinity)], [[healthy]])).toBe(0);
  });
});
