/** Warnings that a node or a replica is short of a resource, or has a wrong clock. A warning rarely changes. */
import type { OpenEnum } from "../open-enum.ts";

/**
 * `space` and `inodes`: a filesystem is nearly full. `cpu`, `memory` and `io`: a machine is saturated.
 * `throttled`: a container waits because of its CPU limit. `clock`: a machine's clock is wrong.
 * `clock-mismatch`: either a machine's clock is wrong, or that of another.
 * `diverged-copy`: a machine has a copy of a replicated volume with writes that the replica lacks.
 * `discarded-change`: a machine stores a conflict of the object in `subject`, which no deployment shows.
 * `packet-loss`: packets are lost on most links of a machine, or on its link to the machine in `subject`.
 * `missing-cgroup`: a machine's kernel lacks the `CgroupFeature` in `subject`.
 * `no-path`: replica traffic reaches none of the other machines, or not those in `subject`.
 * `unencrypted`: an upgraded member still sends plain VXLAN to the machines in `subject`.
 */
export const warningKinds = [
  "space",
  "inodes",
  "cpu",
  "memory",
  "io",
  "throttled",
  "clock",
  "clock-mismatch",
  "diverged-copy",
  "discarded-change",
  "packet-loss",
  "missing-cgroup",
  "no-path",
  "unencrypted",
] as const;
export type WarningKind = (typeof warningKinds)[number];

export interface ResourceWarning {
  readonly kind: OpenEnum<WarningKind>;
  /** The node's directory, the replica's volume or container, another node, or a clock's error, such as `5m ahead`. */
  readonly subject?: string;
  /** The volume is a directory on the node's disk, so the node has a warning too. */
  readonly isNodeDisk?: true;
}

/** Identifies a warning among those of one node or replica. */
export function warningKey({ kind, subject }: ResourceWarning): string {
  return subject === undefined ? kind : `${kind} ${subject}`;
}

export function isClockWarning({ kind }: ResourceWarning): boolean {
  return kind === "clock" || kind === "clock-mismatch";
}

export function isPacketLoss({ kind }: ResourceWarning): boolean {
  return kind === "packet-loss";
}

/** Returns whether the warning is about most links of a machine, and not about a single link. */
export function isMachinePacketLoss(warning: ResourceWarning): boolean {
  return isPacketLoss(warning) && warning.subject === undefined;
}

export function areSameWarnings(
  one: readonly ResourceWarning[] = [],
  other: readonly ResourceWarning[] = [],
): boolean {
  return one.map(warningKey).join() === other.map(warningKey).join();
}
