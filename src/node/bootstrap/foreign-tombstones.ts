/**
 * Repairs the directory after a tombstone has outranked the entry of another object with the same name (rule R5 in
 * docs/internals/protocols/bootstrap.md). Such a tombstone comes from the other side of a partition.
 * The entry may also be stale, so only the object's own nodes can bring it back.
 */
import type { IndexEntry } from "../../core/directory/kinds/deployment-index.ts";
import { entriesIn, type DirectoryRecord } from "../../core/directory/record.ts";
import { epochAbove } from "../../core/bootstrap/recovery/lineage-merge.ts";
import { isSameOrSuccessor } from "../../model/cohort/ancestry.ts";
import { firstOf, lineageOf, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";

export interface ForeignTombstonePorts {
  readonly directory: Pick<Directory, "get" | "held" | "cohortRecordOf">;
  readonly recovery: { overruled(cohort: CohortRecord): void };
  readonly volumeLocations: Pick<VolumeLocations, "restoreIfKept">;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** An index entry is checked against its cohort record, which may be stale until the directory has settled. */
const settleMs = 20_000;

/** `hidden` has the live entries that have lost. Never rejects. */
export async function repairHidden(ports: ForeignTombstonePorts, hidden: DirectoryRecord): Promise<void> {
  try {
    for (const record of entriesIn("charter", hidden)) {
      const tombstone = ports.directory.held(record.deployment);
      if (tombstone?.deleted === true && !isSameOrSuccessor(tombstone, record))
        raiseEpoch(ports, record, tombstone);
    }
    for (const location of entriesIn("volume-home", hidden))
      await ports.volumeLocations.restoreIfKept(location);
    if (hidden.kind === "index") await repairIndex(ports, hidden);
  } catch (error) {
    ports.logger.warn("failed to check a directory entry that a tombstone has replaced", {
      error: String(error),
    });
  }
}

async function repairIndex(ports: ForeignTombstonePorts, hidden: DirectoryRecord<"index">): Promise<void> {
  await pause(ports.clock, settleMs);
  const names = new Set(hidden.entries.map(({ name }) => name));
  for (const entry of (await ports.directory.get(hidden)).entries) {
    if (entry.isPresent || !names.has(entry.name)) continue;
    const record = await ports.directory.cohortRecordOf(entry.id);
    if (record?.deleted === false && !isEntryOf(record, entry)) raiseEpoch(ports, record, entry);
  }
}

function isEntryOf(record: CohortRecord, { lineage }: IndexEntry): boolean {
  return lineage === lineageOf(record) || lineage === lineageOf(firstOf(record));
}

/** In a later epoch, the cohort's leader publishes entries that outrank the tombstone. */
function raiseEpoch(
  { recovery }: ForeignTombstonePorts,
  record: CohortRecord,
  tombstone: { readonly epoch: number },
): void {
  recovery.overruled({ ...record, epoch: Math.max(record.epoch, epochAbove(tombstone)) });
}
