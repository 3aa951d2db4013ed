import { expect, test } from "bun:test";
import type { GroupStatus } from "./group-status.ts";
import { waitForSecondCopy } from "./second-copy.ts";

/** A fake clock that jumps to each timer automatically. */
class HastyClock {
  #now = 0;
  readonly looks: (() => void)[] = [];
  now(): number {
    return this.#now;
  }
  wallMs(): number {
    return this.#now;
  }
  at(when: number, act: () => void): () => void {
    queueMicrotask(() => {
      this.#now = Math.max(this.#now, when);
      act();
    });
    return () => undefined;
  }
}

const status = (match: number, voters = ["a"]): GroupStatus => ({
  ...{
    term: 1,
    leader: "a",
    commitIndex: 7,
    voters,
    votersOutgoing: [],
    learners: ["b"],
    match: new Map([["b", match]]),
  },
});

async function waited(states: readonly GroupStatus[], isUp = true): Promise<number> {
  const clock = new HastyClock();
  let at = 0;
  const group = { status: () => states[Math.min(at++, states.length - 1)] ?? status(0) };
  await waitForSecondCopy({ clock, isUp: () => isUp }, group, 7);
  return clock.now();
}

test("in a two-node fleet a write is acknowledged only after the other node has it", async () => {
  expect(await waited([status(7)])).toBe(0);
  expect(await waited([status(5), status(6), status(7)])).toBeGreaterThan(0);
  expect(await waited([status(5)], false)).toBe(0);
  expect(await waited([status(5, ["a", "c", "d"])])).toBe(0);
  expect(await waited([status(5)])).toBeGreaterThanOrEqual(1_000);
});
