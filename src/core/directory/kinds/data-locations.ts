/**
 * The directory record kind that lists the nodes with data of one deployment, keyed by a hash of the
 * deployment ID. Each entry is one replica on one node.
 */
import * as v from "valibot";
import type { NodeId } from "../../../model/ids.ts";
import { countSchema, idSchema } from "../../../wire/schemas/scalars.ts";
import type { Kind } from "./kind.ts";

export interface DataPlaceEntry {
  readonly node: NodeId;
  /** Undefined if the node does not know which replica the data belongs to. */
  readonly replica?: number;
  /**
   * Wall-clock time when the replica last requested its data, or when the data was removed. Raised if necessary, to
   * exceed the entries that the writer knew.
   */
  readonly atMs: number;
  readonly isGone: boolean;
  /** The data is a copy of replicated volumes. `atMs` then does not tell whether it is the latest. */
  readonly isCopy?: true;
}

function rankOf({ isGone, isCopy }: DataPlaceEntry): number {
  return (isGone ? 2 : 0) + (isCopy === true ? 1 : 0);
}

export const dataPlaces: Kind<DataPlaceEntry> = {
  schema: v.object({
    node: idSchema,
    replica: v.exactOptional(countSchema),
    atMs: countSchema,
    isGone: v.boolean(),
    isCopy: v.exactOptional(v.literal(true)),
  }),
  name: ({ node, replica }) => `${replica ?? "any"}@${node}`,
  /** The later entry wins. On a tie, the tombstone wins, and then the copy. */
  merge: (a, b) => ((a.atMs - b.atMs || rankOf(a) - rankOf(b)) >= 0 ? a : b),
  text: ({ node, replica, atMs, isGone, isCopy }) =>
    JSON.stringify([node, replica ?? "any", atMs, isGone, ...(isCopy === true ? ["copy"] : [])]),
  isTombstone: ({ isGone }) => isGone,
};
