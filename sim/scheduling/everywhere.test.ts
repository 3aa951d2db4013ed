import { afterEach, expect, test } from "bun:test";
import type { Transport } from "../../src/ports/transport.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { deploy, nodesOf, resultOf } from "./harness.ts";

afterEach(closeWorld);

const exclusions = {
  drained: (isSet: boolean) => resultOf(agent().fleet.availabilities.set("n1", isSet ? "draining" : "open")),
  tainted: (isSet: boolean) =>
    resultOf(agent().fleet.labelsAndTaints.change("n1", { labels: {}, taints: { broken: isSet } })),
};

test.each(Object.entries(exclusions))(
  "an everywhere deployment stops and stays idle while its last node is %s",
  async (_how, exclude) => {
    await bootWorld({ seed: 1, nodes: 2 });
    await deploy("log", 1, { place: { everywhere: "true", on: ["node=n1"] } });
    const logIndex = () => agent().cohorts()[0]?.state?.index ?? NaN;
    const before = logIndex();
    await exclude(true);
    expect(await world.until(() => logIndex() > before + 20, 60_000)).toBe(false);
    expect(nodesOf("log")).toEqual([]);
    await exclude(false);
    expect(await world.until(() => nodesOf("log").length === 1, 10_000)).toBe(true);
  },
);

test("an everywhere replica returns to its volume if its node's offer arrives before the gossip", async () => {
  let isGossipLost = false;
  const transport = (inner: Transport): Transport => ({
    ...inner,
    datagram: (...datagram) => (isGossipLost ? undefined : inner.datagram(...datagram)),
  });
  await bootWorld({ seed: 1, nodes: 4, doubles: { transport } });
  await deploy("log", 1, {
    mounts: [{ volume: "data", target: "/data", perReplica: "true" }],
    place: { everywhere: "true", on: ["node=n4"] },
  });
  const taint = (broken: boolean) =>
    resultOf(agentOf(world.node(4)).fleet.labelsAndTaints.change("n4", { labels: {}, taints: { broken } }));
  await taint(true);
  expect(await world.until(() => nodesOf("log").length === 0, 60_000)).toBe(true);
  isGossipLost = true;
  await taint(false);
  await world.run(1_000);
  isGossipLost = false;
  await world.run(10_000);
  expect(nodesOf("log")).toEqual(["n4"]);
  const promises = [...(agent().cohorts()[0]?.state?.promises.values() ?? [])];
  expect(promises.map(({ replica }) => replica)).toEqual([0]);
});
