import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { CsiFleet, dbSpec } from "../storage/csi-harness.ts";
import { isLong } from "../../test/rounds.ts";

test.if(isLong)(
  "a stranger does not take a CSI volume's machine for dead, and gets the volume once it is",
  async () => {
    await using fleet = new CsiFleet(1, undefined, { nodes: 30, viewSize: 10 });
    await fleet.boot({ fences: true });
    // The members of the driver's cohort know every node.
    const plain = defined(
      fleet.world.live.find(({ agent }) => agent?.cohorts().length === 0),
      "a node without a vote",
    );
    await fleet.declare({ ...dbSpec(), place: { on: [`node=${plain.name}`] } });
    const first = await fleet.holder();
    const stranger = defined(
      fleet.world.live.find(({ agent }) => agent?.discovery.known(first.id) === undefined),
      "a stranger",
    );
    const forgotten = fleet.call(
      (agent, options) => agent.deployments.forgetData(dbSpec(), first.name, options),
      stranger,
    );
    expect(await forgotten.then(JSON.stringify, String)).toContain("is up");
    fleet.powerOff(first);
    await fleet.world.run(4_000);
    await fleet.declare({ ...dbSpec(), place: { on: [`node=${stranger.name}`] } });
    await fleet.until("the stranger runs the replica", () => fleet.holders.includes(stranger));
    expect(fleet.attached).toEqual([[stranger.name]]);
  },
  60_000,
);
