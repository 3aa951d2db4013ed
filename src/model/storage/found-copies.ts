/** The copies that nodes find on their disks. They decide where a replica continues when the log cannot. */
import type { NodeId } from "../ids.ts";
import type { CopyMetadata } from "./replication.ts";

export interface FoundCopy extends Pick<
  CopyMetadata,
  "replica" | "generation" | "state" | "peer" | "writtenMs"
> {
  readonly node: NodeId;
}

/**
 * Returns the replica's mountable copy with the latest writes. Generations order the copies of one lineage.
 * Among lineages, the one that was written last wins.
 */
export function latestCopy(found: readonly FoundCopy[], replica: number): FoundCopy | undefined {
  const usable = found
    .filter((copy) => copy.replica === replica && copy.state !== "inconsistent")
    .toSorted((a, b) => b.writtenMs - a.writtenMs);
  return usable
    .filter(({ generation }) => generation.lineage === usable[0]?.generation.lineage)
    .toSorted((a, b) => b.generation.number - a.generation.number)[0];
}
