/** Decides whether a replica may start on this node's copy (V3). See docs/internals/protocols/replication.md. */
import { causeText } from "../../model/causes/cause.ts";
import type { NodeId } from "../../model/ids.ts";
import {
  isSameGeneration,
  isUnused,
  type CopyMetadata,
  type CopyVersion,
  type SlotCopies,
} from "../../model/storage/replication.ts";

export function isSolePrimary({ primary, current }: SlotCopies, node: NodeId): boolean {
  return primary === node && current.length === 1 && current[0] === node;
}

/** The only cause for which an unusable copy can still be mounted. */

export interface CopyFault {
  readonly cause: string;
  /** False if the other copy may be even older, and so must not take over. */
  readonly isUnusable: boolean;
}

/** Compares a copy that the log lists as current with its metadata. */
export function copyFault(record: SlotCopies, copy: CopyMetadata | undefined): CopyFault | undefined {
  if (copy === undefined) return { cause: "the copy is missing", isUnusable: true };
  const isForced = record.isForced === true;
  if (!isForced && copy.generation.number > record.generation.number)
    return { cause: "the copy is newer than the deployment's record of it", isUnusable: false };
  if (copy.state === "inconsistent")
    return { cause: "a resync of the copy did not finish", isUnusable: true };
  const isExpected = [record.generation, record.stored].some((one) => isSameGeneration(one, copy.generation));
  return isForced || isExpected ? undefined : { cause: causeText("copy-older"), isUnusable: true };
}

/** Another node's copy, in its last consistent state if it has one. */
export type ReportedCopy = Pick<
  CopyMetadata,
  | "generation"
  | "state"
  | "peer"
  | "nextPeer"
  | "peerRevision"
  | "earlierPeerRevision"
  | "isModified"
  | "ancestry"
  | "chosenOver"
>;

/** V11: returns whether the other copy has seen a later revision of a node's copy, which was thus restored. */
export function provesRestore(other: ReportedCopy | undefined, own: CopyVersion | undefined): boolean {
  if (own === undefined || other?.peer !== own.node) return false;
  const latest = { generation: other.generation, revision: other.peerRevision ?? 0 };
  return [latest, other.earlierPeerRevision].some(
    (seen) =>
      seen !== undefined && isSameGeneration(seen.generation, own.generation) && seen.revision > own.revision,
  );
}

/** Returns whether a user has rejected `other` in favor of `copy`, or of a copy from which it descends. */
export function isChosenOver(
  copy: Pick<CopyMetadata, "chosenOver"> | undefined,
  other: Pick<CopyMetadata, "generation">,
): boolean {
  return copy?.chosenOver?.includes(other.generation.lineage) === true;
}

/** Another node that may have data of a slot. */
export interface Witness {
  readonly node: NodeId;
  /** The time of the node's directory entry, which exceeds those of the slot's earlier data. */
  readonly atMs: number;
  /** The node's data was removed, or a user has abandoned it. */
  readonly isGone: boolean;
  /** The node's copy lacks writes of the asking node's copy, whatever their generations say (V12). */
  readonly isSplit?: boolean;
  /** Undefined if the node does not respond. */
  readonly report?: {
    readonly isPrimary: boolean;
    /** Set if a replica has used plain volumes there. */
    readonly plainSinceMs?: number;
    readonly copy?: ReportedCopy;
  };
}

export type WaitReason = "unreachable" | "mounted" | "lost" | "diverged";

export type Adoption =
  /** No node has data of the slot. */
  | { readonly kind: "create" }
  /** `isForced` if the copy may lack writes that a user has abandoned. */
  | { readonly kind: "adopt"; readonly isForced: boolean }
  | { readonly kind: "redirect"; readonly node: NodeId }
  | { readonly kind: "wait"; readonly node: NodeId; readonly reason: WaitReason };

/**
 * Decides how a slot without a record starts. `witnesses` must include the peer of `own`.
 * `ownAtMs` is the time of this node's directory entry.
 */
export function adoptionOf(
  own: CopyMetadata | undefined,
  witnesses: readonly Witness[],
  ownAtMs = 0,
): Adoption {
  const usable = own?.state === "inconsistent" ? undefined : own;
  if (usable !== undefined && isUnused(usable)) {
    const adoption = adoptionOf(undefined, witnesses);
    return adoption.kind === "create" ? { kind: "adopt", isForced: false } : adoption;
  }
  const [later] = witnesses
    .filter((witness) => hasLaterData(witness, own))
    .toSorted((a, b) => b.atMs - a.atMs);
  if (later !== undefined) return { kind: "redirect", node: later.node };
  // Only this node or its peer can have begun the next generation, and would have stored it before mounting.
  const peer = witnesses.find(({ node }) => node === own?.peer);
  const peerCopy = peer?.report?.copy;
  const isCovered = peer?.isSplit === true || isCoveredBy(peerCopy, usable);
  const isConfirmed = usable !== undefined && (usable.peer === undefined || isCovered);
  const pairAtMs = Math.max(ownAtMs, peer?.isGone === false ? peer.atMs : 0);
  // While the second copy moved, a third node may have become current.
  const thirds = [usable, peerCopy].flatMap((copy) =>
    copy?.nextPeer === undefined ? [] : [copy.peer, copy.nextPeer],
  );
  const gone = new Set(witnesses.filter(({ isGone }) => isGone).map(({ node }) => node));
  for (const { node, atMs, isGone, report } of witnesses) {
    if (isGone) continue;
    const wait = (reason: WaitReason): Adoption => ({ kind: "wait", node, reason });
    const isEarlier = isConfirmed && atMs <= pairAtMs;
    if (report === undefined) {
      if (isEarlier && !thirds.includes(node)) continue;
      return wait("unreachable");
    }
    const { copy, isPrimary, plainSinceMs } = report;
    if (isPrimary) return wait("mounted");
    // The peer may have exported its copy and moved the volumes there. Clocks cannot rule that out.
    if (plainSinceMs !== undefined && !isEarlier) return wait("diverged");
    if (copy === undefined) {
      if (node === own?.peer) return wait("lost");
    } else if (copy.state !== "inconsistent") {
      const isRelated = copy.generation.lineage === usable?.generation.lineage || isChosenOver(usable, copy);
      if (!isRelated) return wait("diverged");
    } else if (!isConfirmed && !isCoveredBy(copy, usable) && copy.peer !== undefined && !gone.has(copy.peer))
      // The source of that resync had a complete copy.
      return { kind: "wait", node: copy.peer, reason: "lost" };
  }
  return usable === undefined ? { kind: "create" } : { kind: "adopt", isForced: !isConfirmed };
}

function isCoveredBy(
  other: Pick<CopyMetadata, "generation"> | undefined,
  own: CopyMetadata | undefined,
): boolean {
  if (other === undefined || own === undefined) return false;
  return (
    other.generation.lineage === own.generation.lineage && other.generation.number <= own.generation.number
  );
}

function hasLaterData({ node, isGone, isSplit, report }: Witness, own: CopyMetadata | undefined): boolean {
  const { copy, plainSinceMs } = report ?? {};
  const hasNone = own === undefined || own.state === "inconsistent";
  // A node has plain volumes beside a copy, or in its place, only if they are the later data.
  if (plainSinceMs !== undefined && !isGone) return hasNone || node === own.peer;
  if (copy === undefined || copy.state === "inconsistent") return false;
  if (hasNone || isChosenOver(copy, own)) return !isGone;
  if (isSplit === true) return false;
  return copy.generation.lineage === own.generation.lineage && copy.generation.number > own.generation.number;
}
