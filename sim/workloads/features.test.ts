import { expect, test } from "bun:test";
import { missingPairs, pairsOf } from "../checkers/coverage.ts";
import { featureNames, featuresOf, permittedPairs, seedsWith } from "./features.ts";

test("the first 300 seeds select every permitted pair, and no excluded one", () => {
  const storms = Array.from({ length: 300 }, (_, seed) => [...featuresOf(seed)]);
  expect(missingPairs(permittedPairs, storms)).toEqual([]);
  expect(missingPairs(pairsOf(featureNames), storms)).toEqual([
    ["quorum loss with an old disk", "exclusive deployment"],
  ]);
});

test("a pair is missing if its faults occur only in different storms", () => {
  const storms = [
    ["drain", "join"],
    ["join", "leave"],
  ];
  expect(missingPairs(pairsOf(["drain", "join", "leave"]), storms)).toEqual([["drain", "leave"]]);
});

test("a search for seeds refuses an unknown name and an excluded pair", () => {
  expect(() => seedsWith(["drains"], 1).next()).toThrow('no fault or feature is called "drains"');
  expect(() => seedsWith(["exclusive deployment", "quorum loss with an old disk"], 1).next()).toThrow(
    "lease",
  );
});
