/**
 * The directory record kind that lists the deployments of one namespace, keyed by a hash of the namespace.
 * With a partial view, further records list the deployments that have aliases, or routes for a program.
 */
import * as v from "valibot";
import { isRunName } from "../../../model/deployment/run-name.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { countSchema, idSchema, nameSchema, reachEntries } from "../../../wire/schemas/scalars.ts";
import { compareText, type Kind } from "./kind.ts";

export interface IndexEntry {
  readonly name: string;
  readonly id: DeploymentId;
  /** Epoch and version of the deployment's cohort record. */
  readonly epoch: number;
  readonly version: number;
  /** Orders concurrent creations within one epoch; the lower value wins. */
  readonly lineage: string;
  /** False once the deployment is deleted. */
  readonly isPresent: boolean;
  /** In an alias index, the deployment's aliases. In a program's index, its `NAMESPACE/NAME`. */
  readonly names?: readonly string[];
}

export const deploymentIndex: Kind<IndexEntry> = {
  schema: v.object({
    name: nameSchema,
    id: idSchema,
    epoch: countSchema,
    version: countSchema,
    lineage: v.pipe(v.string(), v.maxLength(32)),
    isPresent: v.boolean(),
    names: reachEntries.aliases,
  }),
  name: ({ name }) => name,
  /**
   * Entries are ordered like the deployments' cohort records: by epoch, lineage and version. On a tie the
   * tombstone wins, then the lower ID.
   */
  merge(a, b) {
    const order =
      a.epoch - b.epoch ||
      compareText(b.lineage, a.lineage) ||
      a.version - b.version ||
      Number(b.isPresent) - Number(a.isPresent) ||
      compareText(b.id, a.id) ||
      compareText(JSON.stringify([a.names]), JSON.stringify([b.names]));
    return order >= 0 ? a : b;
  },
  text: ({ name, id, epoch, version, lineage, isPresent, names = [] }) =>
    JSON.stringify([name, id, epoch, version, lineage, isPresent, ...names]),
  isTombstone: ({ isPresent }) => !isPresent,
  isOneOff: ({ name }) => isRunName(name),
  deletes: (tombstone, entry) => tombstone.lineage === entry.lineage,
};
