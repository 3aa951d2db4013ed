/** The copies that nodes find on their disks. They decide where a replica continues when the log cannot. */
import type { NodeId } from "../ids.ts";
import type { CopyMetadata } from "./replication.ts";

export interface FoundCopy extends Pick<
  CopyMetadata,
  "replica" | "generation" | "state" | "peer" | "writtenMs"
> {
  readonly node: NodeId;
}

/** An entry of the directory's data locations. Its time exceeds those of the slot's earlier data. */
export interface RegisteredPlace {
  readonly node: NodeId;
  readonly replica?: number;
  readonly atMs: number;
  readonly isGone?: boolean;
}

/** Returns the time of a node's entry among those of one slot, or 0 if its data is unlisted or abandoned. */
export function registeredMs(places: readonly RegisteredPlace[], node: NodeId): number {
  return places.find((place) => place.node === node && place.isGone !== true)?.atMs ?? 0;
}

type Written = Pick<FoundCopy, "node" | "writtenMs">;

/** Sorts one slot's copies of different lineages, latest first. Clocks decide only if the directory cannot. */
export function compareLineages(places: readonly RegisteredPlace[], a: Written, b: Written): number {
  return registeredMs(places, b.node) - registeredMs(places, a.node) || b.writtenMs - a.writtenMs;
}

/** Returns the replica's mountable copy with the latest writes. Generations order the copies of one lineage. */
export function latestCopy(
  found: readonly FoundCopy[],
  places: readonly RegisteredPlace[],
  replica: number,
): FoundCopy | undefined {
  const own = places.filter((place) => place.replica === replica);
  const usable = found
    .filter((copy) => copy.replica === replica && copy.state !== "inconsistent")
    .toSorted((a, b) => compareLineages(own, a, b));
  return usable
    .filter(({ generation }) => generation.lineage === usable[0]?.generation.lineage)
    .toSorted((a, b) => b.generation.number - a.generation.number)[0];
}
