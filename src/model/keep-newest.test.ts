import { expect, test } from "bun:test";
import { keepNewest } from "./keep-newest.ts";

test("keys in use stay, and do not count towards the limit", () => {
  const table = new Set([1, 2, 3, 4, 5, 6]);
  keepNewest(table, 4, (key) => key % 2 === 1);
  expect(table.size).toBe(6);
  keepNewest(table, 1, (key) => key % 2 === 1);
  expect([...table]).toEqual([1, 3, 5, 6]);
});
