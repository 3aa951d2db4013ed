import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { isLong } from "../../test/rounds.ts";
import { CsiFleet, dbSpec, driverSpec } from "../storage/csi-harness.ts";

test.if(isLong)(
  "a stranger does not take a CSI volume's machine for dead, and gets the volume once it is",
  async () => {
    await using fleet = new CsiFleet(1, undefined, { nodes: 24, viewSize: 10 });
    const { world } = fleet;
    await world.boot();
    const runOn = async ({ name }: { readonly name: string }): Promise<void> => {
      const on = [`node=${name}`];
      await fleet.declare({ ...driverSpec(true), place: { everywhere: true, on } });
      await fleet.declare({ ...dbSpec(), place: { on } });
      await fleet.until(`${name} runs the replica`, () => fleet.holders[0]?.name === name);
      expect(fleet.attached).toEqual([[name]]);
    };
    const first = world.node(2);
    await runOn(first);
    const stranger = defined(
      world.live.find(({ agent }) => agent?.discovery.known(first.id) === undefined),
      "a stranger",
    );
    const forgotten = fleet.call(
      (agent, options) => agent.deployments.forgetData(dbSpec(), first.name, options),
      stranger,
    );
    expect(await forgotten.then(JSON.stringify, String)).toContain("is up");
    fleet.powerOff(first);
    await world.run(4_000);
    await runOn(stranger);
  },
);
