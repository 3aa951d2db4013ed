/** The schemas of the views of replicated volumes. */
import * as v from "valibot";
import type { CopiesView } from "../../model/storage/replication.ts";
import type { VolumeCopyView } from "../../model/storage/volume-copy.ts";
import type { Checked, FieldsOf } from "../schemas/template.ts";
import type { ViewRules } from "./view-rules.ts";

const text = v.string();
const nodeNames = v.strictTuple([text, text]);

export function copiesViewOf(is: ViewRules): Checked<CopiesView> {
  return is.object({
    replica: is.count,
    copies: v.array(
      is.object({
        node: text,
        nodeName: text,
        isPrimary: v.boolean(),
        state: v.pipe(
          is.word(["current", "syncing", "outdated", "unknown"]),
          v.description("Only a current copy has every acknowledged write."),
        ),
        isNodeUp: v.boolean(),
        outdatedSinceMs: v.exactOptional(is.count),
      } satisfies FieldsOf<CopiesView["copies"][number]>),
    ),
    stopsWithout: v.pipe(
      v.array(text),
      v.description(
        "Names of the nodes whose loss alone would stop the replica, for lack of data or of a quorum.",
      ),
    ),
    problem: v.exactOptional(v.pipe(text, v.description("Why the second copy is not current."))),
    moveTo: v.exactOptional(v.pipe(text, v.description("ID of the node that the replica is moving to."))),
    lacksNode: v.exactOptional(
      v.pipe(v.literal(true), v.description("The second copy needs a new node, and none fits.")),
    ),
    isUnusable: v.exactOptional(
      v.pipe(v.literal(true), v.description("The only current copy is missing or has failed.")),
    ),
    isStale: v.exactOptional(
      v.pipe(v.literal(true), v.description("No leader responds, so current is only the last known state.")),
    ),
    growthProblem: v.exactOptional(text),
    replacement: v.exactOptional(is.object({ nodeName: text, sinceMs: is.count })),
    imageBytes: v.exactOptional(is.count),
    warnings: v.exactOptional(
      v.array(is.object({ kind: is.word(["slow", "full", "disk", "packet-loss"]), message: text })),
    ),
    verification: v.exactOptional(
      is.object({
        isRequested: v.exactOptional(v.literal(true)),
        endedMs: v.exactOptional(is.count),
        error: v.exactOptional(text),
      }),
    ),
    difference: v.exactOptional(
      v.union([
        is.object({ kind: v.literal("blocks"), nodeNames, bytes: is.count, differingFiles: v.array(text) }),
        is.object({ kind: v.literal("history"), nodeNames, restoredMs: is.count, laterMs: is.count }),
      ]),
    ),
  } satisfies FieldsOf<CopiesView>);
}

export function volumeCopyViewOf(is: ViewRules): Checked<VolumeCopyView> {
  return is.object({
    replica: is.count,
    role: v.exactOptional(is.word(["primary", "secondary"])),
    isConsistent: v.boolean(),
    isDiverged: v.exactOptional(v.literal(true)),
    generation: is.object({ lineage: text, number: is.count }),
    peer: v.exactOptional(text),
    sizeBytes: is.count,
    usedBytes: v.exactOptional(is.count),
  } satisfies FieldsOf<VolumeCopyView>);
}
