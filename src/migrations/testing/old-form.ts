/** Writes directory records in the old form, for tests of their migration. */
import type { DataPlaceEntry } from "../../core/directory/kinds/data-locations.ts";
import type { IndexEntry } from "../../core/directory/kinds/deployment-index.ts";
import type { NamespaceEntry } from "../../core/directory/kinds/namespaces.ts";
import { kinds } from "../../core/directory/kinds/table.ts";
import { reachMax, type VolumeLocation } from "../../core/directory/kinds/volume-location.ts";
import type { DirectoryRecord } from "../../core/directory/record.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { groupIdOf } from "../../model/ids.ts";
import { namespaceKeyOf } from "../../wire/encoding/digest.ts";
import type { OldRecord } from "../directory-records.ts";

/** Returns a record's old form, or undefined for a kind without one. */
export function oldFormOf(record: DirectoryRecord): OldRecord | undefined {
  const { key } = record;
  if (record.kind === "index") return record;
  if (record.kind === "charter")
    return record.entries[0] && { kind: "charter", key, charter: record.entries[0] };
  if (record.kind === "volume-home")
    return (
      record.entries[0] && { kind: "charter", key, charter: cohortRecordOfLocation(key, record.entries[0]) }
    );
  if (record.kind === "data-places") return { kind: "index", key, entries: record.entries.map(entryOfPlace) };
  if (record.kind !== "namespaces") return undefined;
  const entries = record.entries.map((entry) => {
    const { name } = entry;
    return {
      name,
      id: namespaceKeyOf(name),
      epoch: 0,
      version: versionOf(entry),
      lineage: "",
      isPresent: true,
    };
  });
  return { kind: "index", key, entries };
}

function versionOf({ isOpen, reopenings }: NamespaceEntry): number {
  return reopenings * 2 + (isOpen ? 0 : 1);
}

function entryOfPlace(place: DataPlaceEntry): IndexEntry {
  const name = kinds["data-places"].name(place);
  return { name, id: place.node, epoch: place.atMs, version: 0, lineage: "", isPresent: !place.isGone };
}

/**
 * Converts a volume's location to the old form. The `version` field starts at 1, and is incremented when
 * the volume is created on disk and when it is abandoned.
 */
function cohortRecordOfLocation(
  key: string,
  { volume, node, epoch, reach, isMade, isGivenUp }: VolumeLocation,
): CohortRecord {
  const [namespace = "", name = ""] = volume.split("/");
  return {
    deployment: key,
    namespace,
    name,
    group: groupIdOf(key, epoch, `${(reachMax - reach).toString(16)}${node.slice(0, 7)}`),
    epoch,
    version: 1 + Number(isMade) + Number(isGivenUp),
    founder: node,
    voters: [node],
    deleted: isGivenUp,
  };
}
