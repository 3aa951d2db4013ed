/** The names of the deployments of one namespace, under a digest of the namespace. */
import * as v from "valibot";
import type { DeploymentId } from "../../../model/ids.ts";
import { countSchema, idSchema, nameSchema } from "../../../wire/scalars.ts";
import { compareText, type Kind } from "./kind.ts";

export interface IndexEntry {
  readonly name: string;
  readonly id: DeploymentId;
  /** Those of the charter that the entry speaks of. */
  readonly epoch: number;
  readonly version: number;
  /** Orders the foundings of one epoch; the lower one wins. */
  readonly lineage: string;
  /** False once the deployment is deleted. */
  readonly isPresent: boolean;
}

export const deploymentIndex: Kind<IndexEntry> = {
  schema: v.object({
    name: nameSchema,
    id: idSchema,
    epoch: countSchema,
    version: countSchema,
    lineage: v.pipe(v.string(), v.maxLength(32)),
    isPresent: v.boolean(),
  }),
  name: ({ name }) => name,
  /** As charters: by epoch, lineage, version; at a draw the tombstone wins, then the lower id. */
  merge(a, b) {
    const order =
      a.epoch - b.epoch ||
      compareText(b.lineage, a.lineage) ||
      a.version - b.version ||
      Number(b.isPresent) - Number(a.isPresent) ||
      compareText(b.id, a.id);
    return order >= 0 ? a : b;
  },
  text: ({ name, id, epoch, version, lineage, isPresent }) =>
    JSON.stringify([name, id, epoch, version, lineage, isPresent]),
  isTombstone: ({ isPresent }) => !isPresent,
};
