/** The warnings that a primary reports. Each change is a log entry, so no message has a varying amount. */
import type { PrimaryMachine } from "../../core/replication/primary.ts";
import type { OwnFault } from "../../core/replication/protocol.ts";
import type { NodeId } from "../../model/ids.ts";
import type { VolumeWarning } from "../../model/storage/replication.ts";
import type { VolumeUsage } from "../../ports/replicated-disks.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { errorLengthMax } from "./secondary.ts";

interface Condition {
  readonly ownFault: OwnFault | undefined;
  readonly slowNode: NodeId | undefined;
  readonly secondaries: PrimaryMachine["secondaries"];
  readonly usage: VolumeUsage | undefined;
  readonly wasRepaired: boolean;
  /** The template has `writeThrough`, but the mount sends flushes. */
  readonly lacksWriteThrough: boolean;
}

/** A program that gets ENOSPC often deletes its partial file, so a full volume keeps some free blocks. */
const fullShare = 0.98;

export function warningsOf(
  { peers, nameOf, membership }: ReplicationPorts,
  { ownFault, slowNode, secondaries, usage, wasRepaired, lacksWriteThrough }: Condition,
): readonly VolumeWarning[] {
  const self = nameOf(peers.self);
  const warnings: VolumeWarning[] = [];
  const warn = (kind: VolumeWarning["kind"], message: string): void => void warnings.push({ kind, message });
  const { linked, wanted } = secondaries;
  if (ownFault !== undefined) {
    const next =
      ownFault.kind === "unlinked"
        ? "keep the replica running until another copy has taken over"
        : "check that machine's disk";
    warn("disk", `the copy on ${self} is at risk: ${ownFault.detail.slice(0, errorLengthMax)}; ${next}`);
  } else if (linked !== undefined && membership.packetLoss.percent(linked) !== undefined) {
    const { isOwn, avoided } = membership.packetLoss.verdict;
    // A move helps only if this node's other links are better. The leader moves the copy that it wants now.
    const shouldMove = !isOwn && avoided.has(linked) && linked === wanted;
    const next = isOwn
      ? `check the network of ${self}, whose other links lose packets too`
      : "check the network between them";
    warn(
      shouldMove ? "packet-loss" : "slow",
      `the link between ${self} and ${nameOf(linked)} loses packets, which slows writes and resyncs; ${next}`,
    );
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
