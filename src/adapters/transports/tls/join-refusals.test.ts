import { expect, mock, test } from "bun:test";
import { JoinRefusals } from "./join-refusals.ts";

test("refused joins are logged at most once a minute, with a count", () => {
  const warn = mock();
  const refusals = new JoinRefusals({ warn });
  for (let second = 0; second < 60; second += 1) refusals.add("10.0.0.9", `no ${second}`, second * 1_000);
  const message = "this node refused a machine's request to join the fleet";
  expect(warn.mock.calls).toEqual([[message, { from: "10.0.0.9", error: "no 0", refusedSince: 1 }]]);
  refusals.sweep(60_000);
  refusals.sweep(61_000);
  expect(warn.mock.calls.slice(1)).toEqual([
    [message, { from: "10.0.0.9", error: "no 59", refusedSince: 59 }],
  ]);
  refusals.sweep(1_000_000);
  expect(warn).toHaveBeenCalledTimes(2);
});
