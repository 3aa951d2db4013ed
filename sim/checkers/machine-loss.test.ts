import { expect, test } from "bun:test";
import { predictionsIn, wrongPredictions } from "./machine-loss.ts";

test.each([
  [[], "runs"],
  [[{ cause: "capacity", nodes: ["n2"] }], "runs"],
  [[{ cause: "capacity", nodes: ["n1"], via: "shop/db" }], "runs,stops"],
  [[{ cause: "capacity", nodes: ["n1"] }], "stops"],
  [[{ cause: "capacity", nodes: ["n1"], isUncertain: true }], "runs,stops"],
])("L1: with the risks %j, the loss of n1 may end as: %s", (risks, allowed) => {
  const predictions = predictionsIn(
    JSON.stringify([{ namespace: "shop", name: "web", machineLoss: { risks } }]),
  );
  const outcomes = Object.entries({ runs: ["shop/web"], stops: [] }).filter(
    ([, running]) => wrongPredictions(predictions, { name: "n1" }, new Set(running)).length === 0,
  );
  expect(outcomes.map(([outcome]) => outcome).join()).toBe(allowed);
});
