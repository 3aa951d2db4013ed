import { afterEach, expect, test } from "bun:test";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";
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
