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

const onCordoned = { everywhere: "true", tolerate: ["node:cordoned"] };
const promiseIds = () => [...(agent().cohorts()[0]?.state?.promises.keys() ?? [])];

test("adding the toleration of cordons replaces no replica, and neither does a drain", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await deploy("log", 1, { place: { everywhere: "true" } }, 3);
  const before = promiseIds();
  expect(before).toHaveLength(3);
  await deploy("log", 1, { place: onCordoned }, 3);
  await resultOf(agent().fleet.availabilities.set("n3", "draining"));
  await world.run(20_000);
  expect(promiseIds()).toEqual(before);
});

test.each(["cordoned", "draining"] as const)(
  "an everywhere deployment that tolerates cordons starts and is updated on a %s node",
  async (availability) => {
    await bootWorld({ seed: 1, nodes: 3 });
    await resultOf(agent().fleet.availabilities.set("n3", availability));
    await world.run(2_000);
    await deploy("log", 1, { place: onCordoned }, 3);
    const before = promiseIds();
    await deploy("log", 1, { place: onCordoned, env: { VERSION: "2" } }, 3);
    const isUpdated = () => nodesOf("log").length === 3 && !promiseIds().some((id) => before.includes(id));
    expect(await world.until(isUpdated, 120_000)).toBe(true);
    await deploy("web", 3, { place: { tolerate: onCordoned.tolerate } });
    expect(nodesOf("web")).not.toContain("n3");
  },
);
