/** The checks of the good copy fail when a test changes the disks without a recorded fault. */
import { expect, test } from "bun:test";
import { converge } from "./convergence.ts";
import { Fleet } from "./fleet.ts";
import { User } from "./user.ts";

async function start(fleet: Fleet): Promise<User> {
  const user = new User(fleet, false);
  await fleet.world.boot();
  await user.declare();
  expect(await converge(fleet)).toBe(true);
  return user;
}

test("R9 fails when the second of two intact copies is destroyed", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 2 });
  await start(fleet);
  for (const node of fleet.world.nodes) {
    expect(fleet.checker.violations).toEqual([]);
    fleet.copyOn(node, 0)?.image.overwrite();
    fleet.checker.checkLastIntactCopies();
  }
  expect(fleet.checker.violations[0]).toStartWith("R9:");
});

test("R12 fails when verify finds a difference that no fault explains", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 2 });
  const user = await start(fleet);
  fleet.copyOn(fleet.pick(fleet.secondaries), 0)?.image.corrupt("data/unused", "x");
  await user.actions.verify();
  await fleet.run(10_000);
  expect(fleet.checker.violations[0]).toStartWith("R12:");
});
