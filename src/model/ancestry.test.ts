import { expect, test } from "bun:test";
import { isRelated } from "./ancestry.ts";

const lineage = (epoch: number) => ({ group: `d.${epoch}.a`, epoch, founder: "n" });
const line = (...epochs: readonly number[]) => epochs.map((epoch) => ({ ...lineage(epoch), specVersion: 1 }));

test("lineages with a common ancestor are related, also when that one has raised its epoch in between", () => {
  // Founded anew from 4 before it held in epoch 6, as a holder knows it; and founded anew from it afterwards.
  const earlier = { group: "d.5.a", ancestry: { first: lineage(1), line: [] } };
  const later = { group: "d.7.a", ancestry: { first: { ...lineage(4), epoch: 6 }, line: line(1, 4) } };
  expect(isRelated(earlier, [], later)).toBe(true);
  expect(isRelated({ group: "d.5.a" }, ["d.4.a"], later)).toBe(true);
});

test("what a user founded after a deletion has nothing to do with the lineages before", () => {
  const before = { group: "d.2.b", ancestry: { first: lineage(1), line: line(1) } };
  expect(isRelated(before, ["d.1.a"], { group: "d.3.a" })).toBe(false);
  expect(isRelated(before, [], { group: "d.4.a", ancestry: { first: lineage(3), line: line(3) } })).toBe(
    false,
  );
});

test("two that users founded in one epoch are related", () => {
  expect(isRelated({ group: "d.1.b" }, [], { group: "d.1.a" })).toBe(true);
});
