/** A user's commands for a `OneVolume` fleet, with their responses. */
import type { MemoryCopy } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import { defined } from "../../src/model/assert.ts";
import type { CopiesView } from "../../src/model/storage/replication.ts";
import type { Agent } from "../../src/node/agent.ts";
import { pause } from "../../src/ports/clock.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { key, OneVolume, replicatedSpec, withDiskHook } from "./one-volume.ts";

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

export function copyOn({ disks }: SimulatedNode): MemoryCopy {
  return defined(
    disks.copies.values().find(({ setAsideMs }) => setAsideMs === undefined),
    "the copy",
  );
}

/** Gives the node's copy the metadata of 0.4.0, which registers the time of its last write, however fast its clock. */
export function dateByLastWrite(node: SimulatedNode): void {
  Reflect.deleteProperty(copyOn(node).metadata, "generationMs");
}

/** Stops the replica cleanly, calls `act`, and lets the replica start again. */
export async function whileStopped(fleet: OneVolume, act: () => unknown): Promise<void> {
  const { disks } = fleet.primary;
  await fleet.request((agent, options) => agent.deployments.scale(key, 0, options));
  await fleet.until("the unmount", () => disks.mounts.size === 0);
  await fleet.world.run(1_000);
  await act();
  await fleet.request((agent, options) => agent.deployments.scale(key, 1, options));
}

/** Starts a fleet in which `hold(act)` waits for a call of this disk method, and holds such calls until `release`. */
export async function startWithGate(method: "resync" | "digests", { ofVerification = false } = {}) {
  const gate = { isClosed: false, isReached: false };
  const options = withDiskHook(method, async ({ disks }, [, , unitBytes]) => {
    // A move reads digests twice, and only its verification sets their unit.
    if ((unitBytes !== undefined) !== ofVerification) return;
    gate.isReached = gate.isClosed;
    while (gate.isClosed) await pause(disks.network.clock, 100);
  });
  const fleet = await OneVolume.start(replicatedSpec(), options);
  const hold = async (act: () => unknown): Promise<void> => {
    Object.assign(gate, { isClosed: true, isReached: false });
    await act();
    await fleet.until(`a call of ${method}`, () => gate.isReached);
  };
  return Object.assign(fleet, { hold, release: () => void (gate.isClosed = false) });
}

/** Snapshots a machine's database and copies. The returned function cuts its power, and restores both. */
export function snapshotOf(world: World, node: SimulatedNode): () => void {
  const database = node.disk.image();
  const copies = [...node.disks.copies.values()].map((copy) => ({ ...copy, image: copy.image.snapshot() }));
  return () => {
    if (node.isPowered) world.powerOff(node);
    node.disk.restore(database);
    node.disks.copies.clear();
    for (const copy of copies) node.disks.copies.set(copy.id, copy);
  };
}
