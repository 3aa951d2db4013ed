/** Warnings that a node or a replica is short of a resource. A warning has no amount, so it rarely changes. */
import type { OpenEnum } from "../open-enum.ts";

/**
 * `space` and `inodes`: a filesystem is nearly full. `cpu`, `memory` and `io`: a machine is saturated.
 * `throttled`: a container waits because of its CPU limit.
 */
export const warningKinds = ["space", "inodes", "cpu", "memory", "io", "throttled"] as const;
export type WarningKind = (typeof warningKinds)[number];

export interface ResourceWarning {
  readonly kind: OpenEnum<WarningKind>;
  /** The node's directory, or the replica's volume or container. Absent for a whole machine. */
  readonly subject?: string;
  /** The volume is a directory on the node's disk, so the node has a warning too. */
  readonly isNodeDisk?: true;
}

/** Identifies a warning among those of one node or replica. */
export function warningKey({ kind, subject }: ResourceWarning): string {
  return subject === undefined ? kind : `${kind} ${subject}`;
}

export function areSameWarnings(
  one: readonly ResourceWarning[] = [],
  other: readonly ResourceWarning[] = [],
): boolean {
  return one.map(warningKey).join() === other.map(warningKey).join();
}
