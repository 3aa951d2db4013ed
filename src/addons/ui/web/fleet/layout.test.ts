import { expect, test } from "bun:test";
import { layoutOf } from "./layout.ts";

test.each([
  [3, 1, false, "machine few 3"],
  [10, 1, false, "machine several 10"],
  [40, 3, false, "machine many 40"],
  [41, 3, false, "zone few 3"],
  [41, 1, false, "fleet few 1"],
  [200, 50, false, "fleet few 1"],
  [5, 1, true, "machine few 5"],
  [6, 2, true, "zone few 2"],
  [32, 1, true, "fleet few 1"],
])("the layout of %d nodes in %d zones (narrow screen: %p)", (count, zones, isNarrow, expected) => {
  const machines = Array.from({ length: count }, (_, at) => ({ name: `n${at}`, zone: `z${at % zones}` }));
  const { by, width, columns } = layoutOf(machines, isNarrow);
  expect(`${by} ${width} ${columns.length}`).toBe(expected);
  expect(columns.flatMap(({ members }) => members.map(({ at }) => at)).toSorted((a, b) => a - b)).toEqual([
    ...machines.keys(),
  ]);
});

test("a partial view, or long names on a phone, get a single column", () => {
  const machines = ["frankfurt-1", "frankfurt-2"].map((name) => ({ name, zone: "" }));
  expect(layoutOf(machines, false, 5_000).columns).toMatchObject([{ name: "5000 nodes" }]);
  expect([layoutOf(machines, false).by, layoutOf(machines, true).by]).toEqual(["machine", "fleet"]);
});
