/** A user's commands for a `OneVolume` fleet, with their responses. */
import { defined } from "../../src/model/assert.ts";
import type { CopiesView } from "../../src/model/storage/replication.ts";
import type { Agent } from "../../src/node/agent.ts";
import type { SimulatedNode } from "../world/world.ts";
import type { OneVolume } from "./one-volume.ts";

export async function ask<T>(
  { world }: OneVolume,
  send: (agent: Agent, options: { readonly requestId: string }) => Promise<T>,
): Promise<T> {
  const agent = defined(world.live[0]?.agent, "an agent");
  await world.run(1);
  return defined(
    await world.settle(send(agent, { requestId: `at ${world.clock.now()}` }), 60_000),
    "a response",
  );
}

export async function copiesOf(fleet: OneVolume): Promise<CopiesView> {
  return defined((await fleet.view())?.copies?.[0], "the copies");
}

/** Waits until exactly these nodes have current copies, and the replica runs on the first. */
export function settlesOn(
  fleet: OneVolume,
  nodes: readonly SimulatedNode[],
  limitMs?: number,
): Promise<number> {
  const names = nodes.map(({ name }) => name).join();
  const holds = async (): Promise<boolean> => {
    const current = (await fleet.view())?.copies?.[0]?.copies.filter(({ state }) => state === "current");
    return fleet.replica?.node === nodes[0] && current?.map(({ nodeName }) => nodeName).join() === names;
  };
  return fleet.until(`current copies on ${names}`, holds, limitMs);
}

/** Returns the primary, the secondary and another node, if there is one. */
export function rolesOf({
  primary,
  secondary,
  world,
}: OneVolume): readonly [SimulatedNode, SimulatedNode, SimulatedNode] {
  return [
    primary,
    secondary,
    world.nodes.find((node) => node !== primary && node !== secondary) ?? secondary,
  ];
}

/** Returns the state of each of a node's copies, sorted. */
export function copyKindsOn({ disks }: SimulatedNode): readonly string[] {
  return [...disks.copies.values()]
    .map(({ setAsideMs, expires }) =>
      setAsideMs === undefined ? "copy" : expires === true ? "expiring" : "old",
    )
    .toSorted();
}
