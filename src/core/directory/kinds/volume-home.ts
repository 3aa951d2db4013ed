/** The node that has a shared volume, under the volume's id. */
import * as v from "valibot";
import type { NodeId } from "../../../model/ids.ts";
import type { SharedVolume } from "../../../model/template.ts";
import { sharedVolumeSchema } from "../../../wire/nouns.ts";
import { countSchema, idSchema } from "../../../wire/scalars.ts";
import { compareText, type Kind } from "./kind.ts";

export interface VolumeHome {
  readonly volume: SharedVolume;
  readonly node: NodeId;
  /** Counts the homes that the volume has had. */
  readonly epoch: number;
  /** How many nodes were alive for `node` when it took the volume on, up to `reachMax`. */
  readonly reach: number;
  /** There is a directory, and so there may be data. */
  readonly isMade: boolean;
  /** The volume may begin elsewhere. */
  readonly isGivenUp: boolean;
}

export const reachMax = 15;

export const volumeHome: Kind<VolumeHome> = {
  schema: v.object({
    volume: sharedVolumeSchema,
    node: idSchema,
    epoch: countSchema,
    reach: v.pipe(countSchema, v.maxValue(reachMax)),
    isMade: v.boolean(),
    isGivenUp: v.boolean(),
  }),
  name: () => "",
  /** Of two homes on both sides of a cut, that one stays which saw more nodes. Of one home, the later state wins. */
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
  founding: ({ epoch, reach, node }) => ({ epoch, lineage: `${epoch}.${reach}.${node}` }),
};
