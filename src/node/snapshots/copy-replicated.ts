/**
 * Fills a draft from this node's copy of replicated volumes. No container is paused. The caller has asked the leader
 * for a current copy, so the snapshot has every write that was acknowledged before the request.
 */
import { defined } from "../../model/assert.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import type { Clock } from "../../ports/clock.ts";
import {
  DamagedFileSystemError,
  SnapshotInterruptedError,
  UnfinishedRestoreError,
  type ReplicatedDisks,
  type StoredCopy,
} from "../../ports/replicated-disks.ts";
import { VolumeError } from "../../ports/volume-store.ts";
import { copyIdOf } from "../replication/local-copies.ts";
import type { Data, Work } from "./steps.ts";

export interface CopyReplicatedPorts {
  readonly disks?: Pick<ReplicatedDisks, "list" | "dataBytes" | "snapshot">;
  readonly clock: Clock;
}

/** An allowance for the blocks that are overwritten during a snapshot. A busy volume may take more. */
const scratchShare = 0.1;

/** Estimates the size of the data, and the space that its snapshot needs, including temporary files. */
export async function replicatedSize(
  ports: CopyReplicatedPorts,
  data: Data,
): Promise<{ readonly bytes: number; readonly neededBytes: number }> {
  const { id } = await copyOf(ports, data);
  const bytes = await defined(ports.disks, "the disks of a copy").dataBytes(id);
  return { bytes, neededBytes: bytes + Math.ceil(bytes * scratchShare) };
}

/** Returns the wall-clock time at which the volumes had the draft's content. */
export async function copyReplicated(ports: CopyReplicatedPorts, data: Data, work: Work): Promise<number> {
  const { id, metadata } = await copyOf(ports, data);
  const into = new Map([...data.volumes].map(([name, { volume }]) => [volume, `${work.directory}/${name}`]));
  let atMs = 0;
  const captured = (): void => {
    atMs = Math.round(ports.clock.wallMs());
    work.enter("copying");
  };
  try {
    await defined(ports.disks, "the disks of a copy").snapshot(id, into, { ...work, captured });
  } catch (error) {
    work.signal.throwIfAborted();
    throw error instanceof VolumeError ? explain(data, error) : error;
  }
  if (metadata.difference !== undefined)
    work.note("the volume's two copies differ, and the snapshot has the content of the copy on its own node");
  if (metadata.isModified === true)
    work.note("another program has changed the volume's image since the replica stopped");
  return atMs;
}

async function copyOf({ disks }: CopyReplicatedPorts, { ref, slot }: Data): Promise<StoredCopy> {
  const id = copyIdOf(defined(slot, "the slot of replicated volumes"));
  const copy = (await disks?.list(id))?.find((one) => one.id === id);
  if (copy !== undefined && copy.metadata.conversion === undefined) return copy;
  throw new ProblemError({
    code: "conflict",
    message: `the copy of ${formatData(ref)} is ${copy === undefined ? "missing" : "being converted from or to plain volumes"}`,
    next: "try again when its replica runs",
  });
}

function explain({ ref }: Data, error: VolumeError): ProblemError {
  const detail = error.info.code === "failed" ? error.info.detail : error.message;
  const message = `the snapshot of ${formatData(ref)} failed: ${detail}`;
  if (error instanceof UnfinishedRestoreError)
    return new ProblemError({
      code: "conflict",
      message,
      next: "try again when the replica runs, and its node has had room to save the replaced data",
    });
  if (error instanceof SnapshotInterruptedError)
    return new ProblemError({
      code: "conflict",
      message,
      next: "try again when the replica's start, stop, move or failover has finished",
    });
  const next =
    error instanceof DamagedFileSystemError
      ? "restart the replica, which checks its copies, and try again"
      : "the volume is unchanged; check the free space and the load of its node's disk, and try again";
  return new ProblemError({ code: "internal", message, next });
}
