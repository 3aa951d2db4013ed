/**
 * The legacy form of directory records, which has only the kinds `charter` and `index`. A volume's location
 * is stored as a `charter`, and namespaces and data locations as an `index`. Keys are the same in the legacy
 * and the current form, and the translation is lossless. This release reads the legacy form and never writes
 * it.
 */
import * as v from "valibot";
import type { DataPlaceEntry } from "../../../../core/directory/kinds/data-locations.ts";
import type { IndexEntry } from "../../../../core/directory/kinds/deployment-index.ts";
import type { NamespaceEntry } from "../../../../core/directory/kinds/namespaces.ts";
import { recordSchema } from "../../../../core/directory/kinds/record-schema.ts";
import { kinds, type RecordKind } from "../../../../core/directory/kinds/table.ts";
import { reachMax, type VolumeHome } from "../../../../core/directory/kinds/volume-location.ts";
import { recordHash, type DirectoryRecord } from "../../../../core/directory/record.ts";
import type { Charter } from "../../../../model/cohort/charter.ts";
import { groupIdOf } from "../../../../model/ids.ts";
import { namespaceKeyOf, volumeIdOf } from "../../../../wire/encoding/digest.ts";
import type { KnownNamespaces } from "../../../../wire/cohort/directory.ts";
import { charterSchema } from "../../../../wire/schemas/domain.ts";
import { idSchema } from "../../../../wire/schemas/scalars.ts";
import { namespacesRef } from "../charter-records.ts";

export type OldRecord =
  { readonly kind: "charter"; readonly key: string; readonly charter: Charter } | DirectoryRecord<"index">;

/** Maps each record kind to its legacy kind. A kind that is missing here has no legacy form. */
export const oldKinds: { readonly [K in RecordKind]?: OldRecord["kind"] } = {
  charter: "charter",
  "volume-home": "charter",
  index: "index",
  namespaces: "index",
  "data-places": "index",
};

/** A record in either form. A legacy index has the same shape as a current one. */
export const eitherRecordSchema: v.GenericSchema<unknown, OldRecord | DirectoryRecord> = v.union([
  recordSchema,
  v.object({ kind: v.literal("charter"), key: idSchema, charter: charterSchema }),
]);

export function newFormOf(record: OldRecord | DirectoryRecord): DirectoryRecord {
  const { key } = record;
  if ("charter" in record) {
    const { charter } = record;
    return key === volumeIdOf(`${charter.namespace}/${charter.name}`)
      ? { kind: "volume-home", key, entries: [homeIn(charter)] }
      : { kind: "charter", key, entries: [charter] };
  }
  if (record.kind !== "index") return record;
  const { entries } = record;
  if (key === namespacesRef.key)
    return {
      kind: "namespaces",
      key,
      entries: entries.map(({ name, version }) => namespaceOf(name, version)),
    };
  // The key is a digest and does not reveal the kind. Only data locations have "@" in their entry names.
  const isOfPlaces = entries[0]?.name.includes("@") === true;
  return isOfPlaces ? { kind: "data-places", key, entries: entries.map(placeIn) } : record;
}

/** Returns a record's legacy form, from which Muster 0.2.0 computes the hashes in its legacy messages. */
export function oldFormOf(record: DirectoryRecord): OldRecord | undefined {
  const { key } = record;
  if (record.kind === "index") return record;
  if (record.kind === "charter")
    return record.entries[0] && { kind: "charter", key, charter: record.entries[0] };
  if (record.kind === "volume-home")
    return record.entries[0] && { kind: "charter", key, charter: charterOfHome(key, record.entries[0]) };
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

/** Returns the hash of the record in a legacy message, or undefined for a kind without a legacy form. */
export function oldHashOf(record: DirectoryRecord): string | undefined {
  const old = oldFormOf(record);
  if (old === undefined) return undefined;
  return recordHash(old.kind === "charter" ? { kind: "charter", key: old.key, entries: [old.charter] } : old);
}

/** Returns the entries of a stored or received list of namespaces, whose items may be legacy pairs. */
export function namespacesIn(known: KnownNamespaces): readonly NamespaceEntry[] {
  return known.map((one) => (Array.isArray(one) ? namespaceOf(one[0], one[1]) : one));
}

/**
 * Converts a legacy namespace entry, which is a name and a counter. An even `version` means that the
 * namespace is open to other namespaces.
 */
function namespaceOf(name: string, version: number): NamespaceEntry {
  return { name, isOpen: version % 2 === 0, reopenings: Math.floor(version / 2) };
}

function versionOf({ isOpen, reopenings }: NamespaceEntry): number {
  return reopenings * 2 + (isOpen ? 0 : 1);
}

function entryOfPlace(place: DataPlaceEntry): IndexEntry {
  const name = kinds["data-places"].name(place);
  return { name, id: place.node, epoch: place.atMs, version: 0, lineage: "", isPresent: !place.isGone };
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

/**
 * Converts a volume's location to the legacy form. The `version` field starts at 1, and is incremented when
 * the volume is created on disk and when it is abandoned.
 */
function charterOfHome(key: string, { volume, node, epoch, reach, isMade, isGivenUp }: VolumeHome): Charter {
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

function homeIn({ namespace, name, group, epoch, version, founder, deleted }: Charter): VolumeHome {
  return {
    volume: `${namespace}/${name}`,
    node: founder,
    epoch,
    reach: reachMax - Number.parseInt(group.slice(-8, -7), 16),
    isMade: version - Number(deleted) > 1,
    isGivenUp: deleted,
  };
}
