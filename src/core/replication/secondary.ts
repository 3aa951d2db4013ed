/** The rules for a primary's calls to a secondary. See docs/internals/protocols/replication.md. */
import type { NodeId } from "../../model/ids.ts";
import { isSameGeneration, type CopyMetadata, type Generation } from "../../model/storage/replication.ts";

/**
 * Returns the checkpoint before which a copy has every write. Two copies that were closed together get the
 * same name, and the next mount of either starts with that checkpoint. All other names are random, so a
 * checkpoint of another mount never matches.
 */
export function checkpointOf({ state, generation, checkpoint }: CopyMetadata): string | undefined {
  return state === "closed" ? `closed-${generation.number}` : checkpoint;
}

export type ResyncPlan =
  | { readonly kind: "create" }
  /** V7: the copy may have writes that the primary lacks. */
  | { readonly kind: "set-aside" }
  /** V7: the copy is damaged, and stays for a while as an old copy. */
  | { readonly kind: "replace" }
  /** V6: without `checkpoint`, the images must be compared. */
  | { readonly kind: "overwrite"; readonly checkpoint?: string };

export function isInDoubt({ damage, isModified }: CopyMetadata): boolean {
  return damage !== undefined || isModified === true;
}

export interface ResyncFacts {
  /** The checkpoints of the primary's mount. */
  readonly checkpoints: readonly string[];
  /** The copy has a consistent state, with files that a repair may have removed from the primary's. */
  readonly predatesRepair?: boolean;
  readonly hasImageFault?: boolean;
  /** The disk has space for a second image. */
  readonly hasRoom?: boolean;
}

/** Decides how a resync treats this node's copy. */
export function resyncPlan(
  copy: CopyMetadata | undefined,
  generation: Generation,
  { checkpoints, predatesRepair = false, hasImageFault = false, hasRoom = false }: ResyncFacts,
): ResyncPlan {
  if (copy === undefined) return { kind: "create" };
  const isInterrupted = copy.state === "inconsistent" && isSameGeneration(copy.generation, generation);
  if (predatesRepair || (!isInterrupted && !isSupersededBy(copy, generation))) return { kind: "set-aside" };
  // Without room, an image that may still be repaired is overwritten, because that can be undone.
  if (hasImageFault || (isInDoubt(copy) && hasRoom)) return { kind: "replace" };
  const checkpoint = checkpointOf(copy);
  return checkpoint !== undefined && checkpoints.includes(checkpoint)
    ? { kind: "overwrite", checkpoint }
    : { kind: "overwrite" };
}

/** Returns whether a current copy of `generation` has every acknowledged write of this copy. */
export function isSupersededBy(copy: CopyMetadata, generation: Generation): boolean {
  return copy.generation.lineage === generation.lineage && copy.generation.number < generation.number;
}

/** Returns whether the copy's latest resync came from this primary in this generation. */
export function isSecondaryOf(copy: CopyMetadata, primary: NodeId, generation: Generation): boolean {
  return copy.peer === primary && isSameGeneration(copy.generation, generation);
}
