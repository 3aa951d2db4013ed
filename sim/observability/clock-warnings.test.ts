/** Warnings about wrong clocks, from the measurement to the user. */
import { afterEach, expect, test } from "bun:test";
import { muster } from "../storage/command-line.ts";
import { bootWorld, closeWorld, world } from "../storage/harness.ts";

afterEach(closeWorld);

async function warningsInPs(): Promise<readonly string[]> {
  const { errors, code } = await muster("ps");
  expect(code).toBe(0);
  return errors.split("\n").filter((line) => line.includes("clock"));
}

test("ps names the machine whose clock is wrong, also after its restart, until the correction", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  const node = world.node(2);
  node.skewMs = 365 * 86_400_000;
  await world.run(25_000);
  const expected = [
    "warning: the clock of n2 is 365d ahead of the other machines; check the date on n2, and run a time daemon such as chrony there",
  ];
  expect(await warningsInPs()).toEqual(expected);
  expect((await muster("nodes")).out).toContain("clock 365d ahead");
  world.killAgent(node);
  await world.startAgent(node);
  await world.run(15_000);
  expect(await warningsInPs()).toEqual(expected);
  node.skewMs = 0;
  await world.run(25_000);
  expect(await warningsInPs()).toEqual([]);
});

test("of two machines that differ, ps blames only one that is in 1970", async () => {
  await bootWorld({ seed: 1, nodes: 2 });
  world.node(2).skewMs = -3_600_000;
  await world.run(45_000);
  expect((await warningsInPs()).map((line) => line.split(";")[0]).toSorted()).toEqual([
    "warning: the clock of n1 is 60m ahead of another machine, and no majority shows which is right",
    "warning: the clock of n2 is 60m behind another machine, and no majority shows which is right",
  ]);
  world.node(2).skewMs = -world.clock.wallMs();
  await world.run(45_000);
  expect(await warningsInPs()).toEqual([expect.stringContaining("n2 is 56 years behind the other machines")]);
});
