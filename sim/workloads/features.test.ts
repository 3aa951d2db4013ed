import { expect, test } from "bun:test";
import { missingPairs, pairsOf } from "../checkers/coverage.ts";
import { featureNames, featuresOf, seedsWith } from "./features.ts";

test("the first 300 seeds select every pair of faults and features", () => {
  const storms = Array.from({ length: 300 }, (_, seed) => [...featuresOf(seed)]);
  expect(missingPairs(pairsOf(featureNames), storms)).toEqual([]);
});

test("a pair is missing if its faults occur only in different storms", () => {
  const storms = [
    ["drain", "join"],
    ["join", "leave"],
  ];
  expect(missingPairs(pairsOf(["drain", "join", "leave"]), storms)).toEqual([["drain", "leave"]]);
});

test("a search for seeds refuses an unknown name", () => {
  expect(() => seedsWith(["drains"], 1).next()).toThrow('no fault or feature is called "drains"');
});
