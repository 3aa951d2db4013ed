/** The directory record kind that names the node with a shared volume's data, keyed by volume ID. */
import * as v from "valibot";
import type { NodeId } from "../../../model/ids.ts";
import { sharedVolumeSchema } from "../../../wire/schemas/domain.ts";
import { countSchema, idSchema } from "../../../wire/schemas/scalars.ts";
import { compareText, type Kind } from "./kind.ts";
import type { SharedVolume } from "../../../model/scheduling/offers.ts";

export interface VolumeLocation {
  readonly volume: SharedVolume;
  readonly node: NodeId;
  /** Increases each time the volume is assigned to a node. */
  readonly epoch: number;
  /** The number of nodes that `node` saw alive when it claimed the volume, capped at `reachMax`. */
  readonly reach: number;
  /** The volume's directory exists on the node's file system, so the volume may contain data. */
  readonly isMade: boolean;
  /** The volume was released and may be created on another node. */
  readonly isGivenUp: boolean;
}

export const reachMax = 15;

export const volumeLocation: Kind<VolumeLocation> = {
  schema: v.object({
    volume: sharedVolumeSchema,
    node: idSchema,
    epoch: countSchema,
    reach: v.pipe(countSchema, v.maxValue(reachMax)),
    isMade: v.boolean(),
    isGivenUp: v.boolean(),
  }),
  name: () => "",
  /**
   * The higher epoch wins. If both sides of a partition claimed the volume in one epoch, the node that saw
   * more live nodes wins. For the same node, the later state wins: given up, then made, then only claimed.
   */
  merge(a, b) {
    const order =
      a.epoch - b.epoch ||
      a.reach - b.reach ||
      compareText(b.node, a.node) ||
      Number(a.isGivenUp) - Number(b.isGivenUp) ||
      Number(a.isMade) - Number(b.isMade);
    return order >= 0 ? a : b;
  },
  text: ({ volume, node, epoch, reach, isMade, isGivenUp }) =>
    JSON.stringify([volume, node, epoch, reach, isMade, isGivenUp]),
  isTombstone: ({ isGivenUp }) => isGivenUp,
  deletes: (a, b) => a.epoch === b.epoch && a.reach === b.reach && a.node === b.node,
  creation: ({ epoch, reach, node }) => ({ epoch, lineage: `${epoch}.${reach}.${node}` }),
};
