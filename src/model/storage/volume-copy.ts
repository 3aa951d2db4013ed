/** A copy of a replicated volume as its own node lists it. Only the deployment's log knows whether it is current. */
import type { NodeId } from "../ids.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { Generation } from "./replication.ts";

export interface VolumeCopyView {
  readonly replica: number;
  /** Absent if the copy is not in use. */
  readonly role?: OpenEnum<"primary" | "secondary">;
  /** False from the start of a resync until its end. */
  readonly isConsistent: boolean;
  /** The copy has writes that a replica has continued without, whatever its generation says. */
  readonly isDiverged?: true;
  readonly generation: Generation;
  /** The node of the other copy. */
  readonly peer?: NodeId;
  /** The space for all volumes of the replica: the size of a mounted file system, or else the reservation. */
  readonly sizeBytes: number;
  /** The space that those volumes use. Only a mounted primary knows it. */
  readonly usedBytes?: number;
}

/** Returns whether `copy` has every acknowledged write of `other`. */
export function hasWritesOf(copy: VolumeCopyView, other: VolumeCopyView): boolean {
  const { lineage, number } = other.generation;
  if (copy.isDiverged !== other.isDiverged) return false;
  return copy.isConsistent && copy.generation.lineage === lineage && copy.generation.number >= number;
}
