import { expect, test } from "bun:test";
import { closedFor, isWantedSlot, wantedSlots, type Slots } from "./slots.ts";

function scaled(before: Slots, replicas: number, idle: readonly number[] = []): Slots {
  return {
    ...before,
    spec: { replicas },
    closed: closedFor(before, replicas, (slot) => (idle.includes(slot) ? 1 : 0)),
  };
}

const three: Slots = { spec: { replicas: 3 }, closed: new Set(), replacements: new Map() };

test("scaling down removes idle slots first, then the highest", () => {
  expect(wantedSlots(scaled(three, 2))).toEqual([0, 1]);
  expect(wantedSlots(scaled(three, 2, [0]))).toEqual([1, 2]);
  expect(wantedSlots(scaled(three, 1, [0]))).toEqual([1]);
  expect(wantedSlots(scaled(three, 1, [0, 1, 2]))).toEqual([0]);
  expect(wantedSlots(scaled(three, 0, [0]))).toEqual([]);
});

test("scaling up reopens closed slots before adding new ones, and keeps running slots", () => {
  const two = scaled(three, 2, [0]);
  expect(wantedSlots(scaled(two, 3))).toEqual([0, 1, 2]);
  expect(wantedSlots(scaled(two, 5))).toEqual([0, 1, 2, 3, 4]);
  expect([0, 1, 2, 3].filter((slot) => isWantedSlot(two, slot))).toEqual([1, 2]);
});
