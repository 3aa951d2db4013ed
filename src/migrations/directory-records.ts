/**
 * The old form of directory records, from 0.1.0, which has only the kinds `charter` and `index`. A volume's location
 * is stored as a `charter`, and namespaces and data locations as an `index`. Keys are the same in both forms, and the
 * conversion is lossless.
 */
import * as v from "valibot";
import type { DataPlaceEntry } from "../core/directory/kinds/data-locations.ts";
import type { IndexEntry } from "../core/directory/kinds/deployment-index.ts";
import type { NamespaceEntry } from "../core/directory/kinds/namespaces.ts";
import { recordSchema } from "../core/directory/kinds/record-schema.ts";
import { reachMax, type VolumeLocation } from "../core/directory/kinds/volume-location.ts";
import type { DirectoryRecord } from "../core/directory/record.ts";
import type { CohortRecord } from "../model/cohort/cohort-record.ts";
import { namespaceKeyOf, volumeIdOf } from "../wire/encoding/digest.ts";
import { cohortRecordSchema } from "../wire/schemas/domain.ts";
import { idSchema } from "../wire/schemas/scalars.ts";

export type OldRecord =
  | { readonly kind: "charter"; readonly key: string; readonly charter: CohortRecord }
  | DirectoryRecord<"index">;

/** A record in either form. An old index has the same shape as a current one. */
export const eitherRecordSchema: v.GenericSchema<unknown, OldRecord | DirectoryRecord> = v.union([
  recordSchema,
  v.object({ kind: v.literal("charter"), key: idSchema, charter: cohortRecordSchema }),
]);

export function newFormOf(record: OldRecord | DirectoryRecord): DirectoryRecord {
  const { key } = record;
  if ("charter" in record) {
    const { charter: cohortRecord } = record;
    return key === volumeIdOf(`${cohortRecord.namespace}/${cohortRecord.name}`)
      ? { kind: "volume-home", key, entries: [locationIn(cohortRecord)] }
      : { kind: "charter", key, entries: [cohortRecord] };
  }
  if (record.kind !== "index") return record;
  const { entries } = record;
  if (key === namespaceKeyOf(""))
    return {
      kind: "namespaces",
      key,
      entries: entries.map(({ name, version }) => namespaceOf(name, version)),
    };
  // The key is a digest and does not reveal the kind. Only data locations have "@" in their entry names.
  const isOfPlaces = entries[0]?.name.includes("@") === true;
  return isOfPlaces ? { kind: "data-places", key, entries: entries.map(placeIn) } : record;
}

/**
 * Converts an old namespace entry, which is a name and a counter. An even `version` means that the
 * namespace is open to other namespaces.
 */
export function namespaceOf(name: string, version: number): NamespaceEntry {
  return { name, isOpen: version % 2 === 0, reopenings: Math.floor(version / 2) };
}

function placeIn({ name, id, epoch, isPresent }: IndexEntry): DataPlaceEntry {
  const replica = /^\d+(?=@)/.exec(name)?.[0];
  return {
    node: id,
    ...(replica === undefined ? {} : { replica: Number(replica) }),
    atMs: epoch,
    isGone: !isPresent,
  };
}

function locationIn({
  namespace,
  name,
  group,
  epoch,
  version,
  founder,
  deleted,
}: CohortRecord): VolumeLocation {
  return {
    volume: `${namespace}/${name}`,
    node: founder,
    epoch,
    reach: reachMax - Number.parseInt(group.slice(-8, -7), 16),
    isMade: version - Number(deleted) > 1,
    isGivenUp: deleted,
  };
}
