/** Identifier types. All are plain strings, and this file is the reference for how each is derived. */

/** 32 hex digits: the first 128 bits of SHA-256 over a node's raw Ed25519 public key. */
export type NodeId = string;
/** 32 hex digits: the first 128 bits of SHA-256 over `namespace`, a NUL byte and `name`. */
export type DeploymentId = string;
/**
 * Identifies one lineage of a cohort: `deploymentId.epoch.lineage`. The last part is generated when the
 * cohort is created, so a recovered cohort has a new id.
 */
export type GroupId = string;
/** `groupId/ordinal`: ordinals count up in the cohort's log, so an id is never used twice. */
export type PromiseId = string;
/** `namespace/name`, as users write it. */
export type DeploymentName = string;

export const idPattern = /^[0-9a-f]{32}$/;

/**
 * Returns the id of a cohort lineage. `lineage` is eight hex digits. The first digit encodes how many nodes
 * took part in the creation, and is lower for more nodes. The rest are random, so that a retried creation
 * never collides with the remains of an earlier attempt.
 */
export function groupIdOf(deployment: DeploymentId, epoch: number, lineage: string): GroupId {
  return `${deployment}.${epoch}.${lineage}`;
}

export function deploymentOf(group: GroupId): DeploymentId {
  return group.slice(0, group.indexOf("."));
}

/** Returns the epoch in which the lineage was created. */
export function epochOf(group: GroupId): number {
  return Number(group.split(".")[1]);
}

/** Returns the first eight digits, as shown in tables and messages. */
export function shortId(id: string): string {
  return id.slice(0, 8);
}

/** Returns whether a node's name has the form of a short ID, which stands in for a node that the fleet does not know. */
export function isShortId(name: string): boolean {
  return /^[0-9a-f]{8}$/.test(name);
}
