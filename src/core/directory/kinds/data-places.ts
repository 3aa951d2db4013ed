/** Which nodes have data of one deployment, under a digest of the deployment's id. An entry is a replica on a node. */
import * as v from "valibot";
import type { NodeId } from "../../../model/ids.ts";
import { countSchema, idSchema } from "../../../wire/scalars.ts";
import type { Kind } from "./kind.ts";

export interface DataPlaceEntry {
  readonly node: NodeId;
  /** Undefined where the node does not know whose the data is. */
  readonly replica?: number;
  /** Wall clock when the replica last came for its data, or when the data went. */
  readonly atMs: number;
  readonly isGone: boolean;
}

export const dataPlaces: Kind<DataPlaceEntry> = {
  schema: v.object({
    node: idSchema,
    replica: v.exactOptional(countSchema),
    atMs: countSchema,
    isGone: v.boolean(),
  }),
  name: ({ node, replica }) => `${replica ?? "any"}@${node}`,
  /** The later one wins; at a draw the data is gone. */
  merge: (a, b) => ((a.atMs - b.atMs || Number(a.isGone) - Number(b.isGone)) >= 0 ? a : b),
  text: ({ node, replica, atMs, isGone }) => JSON.stringify([node, replica ?? "any", atMs, isGone]),
  isTombstone: ({ isGone }) => isGone,
};
