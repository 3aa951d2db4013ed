/** The warnings that a primary reports. Each change is a log entry, so no message has a varying amount. */
import type { OwnFault } from "../../core/replication/protocol.ts";
import type { NodeId } from "../../model/ids.ts";
import type { VolumeWarning } from "../../model/storage/replication.ts";
import type { VolumeUsage } from "../../ports/replicated-disks.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { errorLengthMax } from "./secondary.ts";

interface Condition {
  readonly ownFault: OwnFault | undefined;
  readonly slowNode: NodeId | undefined;
  readonly usage: VolumeUsage | undefined;
  readonly wasRepaired: boolean;
  /** The template has `writeThrough`, but the mount sends flushes. */
  readonly lacksWriteThrough: boolean;
}

/** A program that gets ENOSPC often deletes its partial file, so a full volume keeps some free blocks. */
const fullShare = 0.98;

export function warningsOf(
  { peers, nameOf }: ReplicationPorts,
  { ownFault, slowNode, usage, wasRepaired, lacksWriteThrough }: Condition,
): readonly VolumeWarning[] {
  const self = nameOf(peers.self);
  const warnings: VolumeWarning[] = [];
  const warn = (kind: VolumeWarning["kind"], message: string): void => void warnings.push({ kind, message });
  if (ownFault !== undefined) {
    const next =
      ownFault.kind === "unlinked"
        ? "keep the replica running until another copy has taken over"
        : "check that machine's disk";
    warn("disk", `the copy on ${self} is at risk: ${ownFault.detail.slice(0, errorLengthMax)}; ${next}`);
  } else if (slowNode === peers.self)
    warn("slow", `the volume is slow because of the disk of ${self}; check that disk, or move the replica`);
  else if (slowNode !== undefined)
    warn(
      "slow",
      `the volume is slow because writes wait for ${nameOf(slowNode)}; check that machine's disk and network, or drain it`,
    );
  else if (lacksWriteThrough)
    warn(
      "slow",
      "writeThrough is not in effect, because the machine of one copy lacks ext4 in its data directory or direct I/O on loop devices; remove the field, or move that copy and restart the deployment",
    );
  if (wasRepaired)
    warn(
      "disk",
      `the file system on ${self} was repaired at this start, which may have removed files; check the data, and restart the deployment to clear this warning`,
    );
  if (usage?.freeInodes === 0)
    warn("full", "the volume is full: all inodes are used; delete files, or raise storage");
  else if (usage !== undefined && usage.usedBytes >= fullShare * usage.sizeBytes)
    warn("full", "the volume is full; delete files, or raise storage");
  return warnings;
}
