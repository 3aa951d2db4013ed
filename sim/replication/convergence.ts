/** The checks of a fleet whose faults have ended. */
import { isSameGeneration, storageBytesDefault } from "../../src/model/storage/replication.ts";
import type { Fleet } from "./fleet.ts";
import type { User } from "./user.ts";

/** Longer than any pause of a writer. */
const commitIntervalMsMax = 8_000;
/** Covers the longest restart backoff, and the wait before a third node gets a copy. */
const convergeMsMax = 420_000;
const repairEveryMs = 10_000;

/** Waits until the fleet has stayed converged for some seconds, or else records a violation. `user` repairs damage. */
export async function converge(fleet: Fleet, user?: User): Promise<boolean> {
  const { world, checker } = fleet;
  let last = { cause: "", at: world.clock.now() };
  const hasSettled = (): boolean => {
    const cause = unconverged(fleet);
    if (cause === undefined) checkEqualCopies(fleet);
    else last = { cause, at: world.clock.now() };
    return world.clock.now() - last.at > 4_000;
  };
  let isStable = false;
  for (let ms = 0; ms < convergeMsMax && !isStable && !checker.isOver; ms += repairEveryMs) {
    isStable = await fleet.run(repairEveryMs, hasSettled);
    if (!isStable) await user?.repair();
  }
  if (!isStable && !checker.isOver) {
    world.trace(`records: ${JSON.stringify([...(fleet.state?.copies ?? [])])}`);
    for (const { name, agent } of world.live)
      world.trace(`reports of ${name}: ${JSON.stringify(agent?.reports())}`);
    checker.report(`R6: ${last.cause}`);
  }
  return isStable;
}

/**
 * R6: returns why the fleet has not converged, or undefined once every replica commits with two current copies
 * of the declared size, and no other mount or server is left.
 */
export function unconverged(fleet: Fleet): string | undefined {
  const { world, state } = fleet;
  if (state === undefined) return "the deployment has no leader";
  const { replicas, template, storageBytes = storageBytesDefault } = state.spec;
  const running = world.running();
  if (running.length !== replicas) return `${running.length} of ${replicas} replicas run`;
  for (const { node, replica } of running) {
    if (world.clock.now() - fleet.checker.acknowledgedAt(replica) > commitIntervalMsMax)
      return `db/${replica} commits nothing`;
    if (template.copies === undefined) continue;
    const record = state.copies.get(replica);
    if (record?.current.length !== 2 || record.primary !== node.id)
      return `db/${replica} lacks a second current copy`;
    if (record.difference !== undefined || fleet.damage.unrepaired.has(replica))
      return `db/${replica} has a damaged copy`;
    const status = node.disks.mounts.get(fleet.copyOn(node, replica)?.id ?? "")?.status;
    if (status?.link !== "connected" || status.failure !== undefined) return `db/${replica} has no link`;
    for (const holder of world.nodes.filter(({ id }) => record.current.includes(id))) {
      const copy = fleet.copyOn(holder, replica);
      const subject = `the copy of db/${replica} on ${holder.name}`;
      if (
        copy?.metadata.state !== "consistent" ||
        !isSameGeneration(copy.metadata.generation, record.generation)
      )
        return `${subject} does not match the log`;
      // A failed disk has dropped unflushed writes, which the primary learns only from its next request.
      if (holder !== node && holder.disks.servers.get(copy.id)?.state !== "serving")
        return `${subject} has no working server`;
      if (copy.sizeBytes < storageBytes) return `${subject} has not grown`;
    }
  }
  for (const kind of ["mounts", "servers"] as const) {
    const names = world.nodes.flatMap(({ disks, name }) => [...disks[kind].keys()].map(() => name));
    if (names.length !== (template.copies === undefined ? 0 : replicas))
      return `${kind} are on ${names.join(", ")}`;
  }
  return undefined;
}

/** R5: checks that the current copies of a converged fleet are equal whenever no write is in flight. */
export function checkEqualCopies(fleet: Fleet): void {
  for (const { node, replica } of fleet.world.running()) {
    const mount = node.disks.mounts.get(fleet.copyOn(node, replica)?.id ?? "");
    if (mount?.status.inFlight !== 0) continue;
    const current = fleet.state?.copies.get(replica)?.current ?? [];
    for (const other of fleet.world.nodes.filter(({ id }) => current.includes(id)))
      if (!Bun.deepEquals(mount.image.blocks, fleet.copyOn(other, replica)?.image.blocks))
        fleet.checker.report(`R5: the copies of db/${replica} on ${node.name} and ${other.name} differ`);
  }
}
