/** Decides whether one copy descends from another (V12). See docs/internals/protocols/replication.md. */
import type { NodeId } from "../../model/ids.ts";
import {
  ancestorsMax,
  branchHoldersMax,
  isSameGeneration,
  type Ancestry,
  type CopyMetadata,
  type CopyVersion,
  type Generation,
} from "../../model/storage/replication.ts";
import { isChosenOver, provesRestore, type ReportedCopy } from "./start.ts";

export type Descendant = Pick<CopyMetadata, "generation" | "ancestry" | "unconfirmedStarts">;

/** Returns undefined if the copy has no ancestry, or a stored one that was not updated with its generation. */
export function ancestryOf({ ancestry, generation }: Descendant): Ancestry | undefined {
  return isSameGeneration(ancestry?.generation, generation) ? ancestry : undefined;
}

/** Returns the ancestry of a copy that leaves the version `last`, and continues alone in `generation`. */
export function withNewBranch(
  before: Ancestry | undefined,
  {
    generation,
    id,
    last,
  }: { readonly generation: Generation; readonly id: string; readonly last: CopyVersion },
): Ancestry {
  const branch = { id, holders: [] };
  if (before?.generation.lineage !== generation.lineage)
    return { generation, unknownUntil: generation.number - 1, branch, ancestors: [] };
  const all = [...before.ancestors, { ...before.branch, last, next: generation.number }];
  // A branch that a copy still has must outlast any number of restarts during that copy's absence.
  const unheld = all.findIndex(({ holders }) => holders.length === 0);
  const ancestors = all.length > ancestorsMax ? all.toSpliced(Math.max(0, unheld), 1) : all;
  return { ...before, generation, branch, ancestors };
}

/** Notes that `target` is about to get the branch of `source`. If that fails, `target` stays on `targetBranch`. */
export function withHolders(
  ancestry: Ancestry,
  { source, target, targetBranch }: { source: NodeId; target: NodeId; targetBranch: string | undefined },
): Ancestry {
  const { branch, ancestors } = ancestry;
  const others = (holders: readonly NodeId[]): readonly NodeId[] =>
    holders.filter((node) => node !== source && node !== target);
  return {
    ...ancestry,
    branch: { ...branch, holders: [...others(branch.holders), source, target].slice(-branchHoldersMax) },
    ancestors: ancestors.map((one) => ({
      ...one,
      holders: [...others(one.holders), ...(one.id === targetBranch ? [target] : [])].slice(
        -branchHoldersMax,
      ),
    })),
  };
}

/**
 * Returns undefined if `source` has every acknowledged write of `other`, or if their lineages are unrelated.
 * Otherwise returns the wall clock time at which their histories split, if that is known.
 */
export function splitOf(
  source: Descendant,
  other: ReportedCopy | undefined,
): { readonly atMs: number | undefined } | undefined {
  if (other === undefined || other.state === "inconsistent") return undefined;
  const { lineage, number } = other.generation;
  const restored = source.unconfirmedStarts?.find((start) => provesRestore(other, start));
  if (restored !== undefined) return { atMs: restored.writtenMs };
  // The log has forgotten that a user chose the other copy.
  if (isChosenOver(other, source)) return { atMs: undefined };
  if (lineage !== source.generation.lineage) return undefined;
  const [own, theirs] = [ancestryOf(source), ancestryOf(other)];
  const ids = theirs === undefined ? [] : [theirs.branch, ...theirs.ancestors].map(({ id }) => id);
  const common = own?.ancestors.findLast(({ id }) => ids.includes(id));
  const split = { atMs: common?.last.writtenMs };
  if (number > source.generation.number) return split;
  if (own === undefined || theirs === undefined || number <= own.unknownUntil) return undefined;
  if (theirs.branch.id === own.branch.id) return undefined;
  if (common?.id !== theirs.branch.id) return split;
  // The other copy may have stayed on the branch for longer than the source knows.
  return number >= common.next || provesRestore(other, common.last) ? split : undefined;
}

/** Returns whether `source` has every acknowledged write of `other`, as far as their metadata shows. */
export function descendsFrom(source: Descendant, other: ReportedCopy): boolean {
  return source.generation.lineage === other.generation.lineage && splitOf(source, other) === undefined;
}

/** Returns whether `other` has at least the generation of `own`, and yet lacks some of its writes. */
export function lacksWritesOf(other: ReportedCopy | undefined, own: ReportedCopy | undefined): boolean {
  if (own === undefined || other?.generation.lineage !== own.generation.lineage) return false;
  return other.generation.number >= own.generation.number && splitOf(other, own) !== undefined;
}
