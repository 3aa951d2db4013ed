import { expect, test } from "bun:test";
import { isRelated, isSameOrSuccessor, seriesAfter } from "./ancestry.ts";
import { creationEpochOf, seriesMax, type CohortRecord } from "./cohort-record.ts";

const lineage = (epoch: number) => ({ group: `d.${epoch}.a`, epoch, founder: "n" });
const line = (...epochs: readonly number[]) => epochs.map((epoch) => ({ ...lineage(epoch), specVersion: 1 }));

test("lineages with a common ancestor are related, even if the ancestor raised its epoch in between", () => {
  // `earlier` was recovered from lineage 4 before that won in epoch 6, as a replica's node knows it. `later`
  // was recovered from it afterwards.
  const earlier = { group: "d.5.a", ancestry: { first: lineage(1), line: [] } };
  const later = { group: "d.7.a", ancestry: { first: { ...lineage(4), epoch: 6 }, line: line(1, 4) } };
  expect(isRelated(earlier, [], later)).toBe(true);
  expect(isRelated({ group: "d.5.a" }, ["d.4.a"], later)).toBe(true);
});

test("a deployment that is recreated after a deletion is unrelated to the earlier lineages", () => {
  const before = { group: "d.2.b", ancestry: { first: lineage(1), line: line(1) } };
  expect(isRelated(before, ["d.1.a"], { group: "d.3.a" })).toBe(false);
  expect(isRelated(before, [], { group: "d.4.a", ancestry: { first: lineage(3), line: line(3) } })).toBe(
    false,
  );
});

test("two lineages that users created in the same epoch are related", () => {
  expect(isRelated({ group: "d.1.b" }, [], { group: "d.1.a" })).toBe(true);
});

test("a series is bounded, and covers its old predecessors but no recent rival", () => {
  const all: Pick<CohortRecord, "group" | "series">[] = [{ group: "d.1.a" }];
  let last = { group: "d.1.a", series: seriesAfter({ group: "d.1.a" }) };
  for (let epoch = 2; epoch <= 20; epoch++) {
    last = { group: `d.${epoch}.a`, series: seriesAfter(last) };
    all.push(last);
  }
  expect(last.series).toHaveLength(seriesMax);
  expect(all.filter((one) => !isSameOrSuccessor(last, one))).toEqual([]);
  expect(isSameOrSuccessor(last, { group: "d.15.b", series: ["d.1.a", "d.14.a"] })).toBe(false);
  expect(isSameOrSuccessor(last, { group: "d.2.b", series: ["d.1.b"] })).toBe(false);
});

test("a recovered lineage keeps the creation epoch, even if its ancestor had raised its epoch", () => {
  const ancestry = { first: { ...lineage(1), epoch: 3 }, line: line(1) };
  expect(creationEpochOf({ group: "d.4.a", ancestry })).toBe(1);
});
