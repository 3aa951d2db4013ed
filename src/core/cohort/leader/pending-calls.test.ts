import { expect, test } from "bun:test";
import { Harness, specOf } from "../testing/harness.ts";

test("a node gets the current configs once if a status report is its only response to an award", () => {
  const plain = specOf(1);
  const spec = { ...plain, template: { ...plain.template, configSets: [] } };
  const harness = new Harness(["a"], spec).lead().offers({ a: 1 });
  harness.effects = [];
  expect(harness.report("a", "g/1", 2, "starting").takeEffects("inquire")).toMatchObject([
    { configSets: [] },
  ]);
  expect(harness.pass(200).report("a", "g/1", 3, "running").takeEffects("inquire")).toEqual([]);
});
