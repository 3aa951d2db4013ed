import { expect, test } from "bun:test";
import { nodeId, SimulatedFleet } from "../../../core/membership/testing/simulated-fleet.ts";
import { fleetSnapshot } from "./fleet-state.ts";
import { SubscribedIds } from "./subscribed-ids.ts";

test("a subscribed ID is a suspect in the snapshot until a lookup completes", async () => {
  const { machine, id: self } = new SimulatedFleet(1, { count: 1, options: { viewSize: 10 } }).node(0);
  let kind: "failed" | "absent" = "failed";
  const subscribed = new SubscribedIds({
    machine,
    feed: (input) => void machine.step(input, 0),
    locate: async () => ({ kind }),
    remembered: new Map(),
    rememberedStatus: () => "dead",
  });
  const own = { self, condition: undefined, labelsAndTaints: { labels: {}, taints: [] }, forgotten: [] };
  const suspects = (): string[] =>
    fleetSnapshot(machine.members(), { ...own, pending: subscribed.pending() }).suspect.map(({ id }) => id);
  const id = nodeId(1);
  for (const owner of ["first", "second"]) subscribed.set(owner, new Set([id, self]));
  subscribed.set("first", new Set());
  await subscribed.locate(id);
  expect(suspects()).toEqual([id]);
  kind = "absent";
  await subscribed.locate(id);
  expect(suspects()).toEqual([]);
});
