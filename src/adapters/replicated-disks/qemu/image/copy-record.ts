/** The file with a copy's metadata. */
import { constants } from "node:fs";
import { link, open, readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { syncDirectory } from "../../../../linux/durable-file.ts";
import { isErrno } from "../../../../linux/files.ts";
import type { CopyMetadata } from "../../../../model/storage/replication.ts";
import {
  differenceSchema,
  generationSchema,
  originEntries,
  unconfirmedStartsSchema,
} from "../../../../wire/cohort/slot-storage.ts";
import { countSchema, idSchema, millisSchema, textSchema } from "../../../../wire/schemas/scalars.ts";
import type { Stamp } from "./stamp.ts";

export interface CopyRecord {
  readonly metadata: CopyMetadata;
  readonly sizeBytes: number;
  readonly stamp?: Stamp | undefined;
  readonly beforeResync?: CopyMetadata | undefined;
  /** The modification time of a closed image, in whole seconds as archives keep it. */
  readonly closedAt?: number | undefined;
}

export class DamagedRecordError extends Error {}

const recordName = "copy.json";
/** Leaves room for the longest ancestry, so that a record can grow on a full disk. */
const paddedBytes = 16_384;

const metadataSchema = v.looseObject({
  deployment: idSchema,
  namespace: textSchema,
  name: textSchema,
  replica: countSchema,
  volumes: v.array(textSchema),
  generation: generationSchema,
  state: v.picklist(["inconsistent", "consistent", "closed"]),
  checkpoint: v.exactOptional(textSchema),
  peer: v.exactOptional(idSchema),
  nextPeer: v.exactOptional(idSchema),
  peerRevision: v.exactOptional(countSchema),
  earlierPeerRevision: v.exactOptional(v.object({ generation: generationSchema, revision: countSchema })),
  unconfirmedStarts: v.exactOptional(unconfirmedStartsSchema),
  ...originEntries,
  divergedIn: v.exactOptional(generationSchema),
  difference: v.exactOptional(differenceSchema),
  isModified: v.exactOptional(v.literal(true)),
  damage: v.exactOptional(textSchema),
  conversion: v.exactOptional(v.picklist(["importing", "exporting", "exported"])),
  wasEmpty: v.exactOptional(v.literal(true)),
  sharedSources: v.exactOptional(v.array(textSchema)),
  generationMs: v.exactOptional(millisSchema),
  writtenMs: millisSchema,
});

const recordSchema = v.object({
  sizeBytes: countSchema,
  metadata: metadataSchema,
  stamp: v.exactOptional(v.object({ image: textSchema, revision: countSchema })),
  beforeResync: v.exactOptional(metadataSchema),
  closedAt: v.exactOptional(v.number()),
});

export async function readRecord(directory: string): Promise<CopyRecord> {
  const path = join(directory, recordName);
  // A slow read can still have the file open when `writeRecord` reuses it.
  const record = (await parseRecord(path)) ?? (await parseRecord(path));
  if (record === undefined)
    throw new DamagedRecordError(
      `${path} is damaged or missing; restore it, or move its directory out of ${dirname(directory)}`,
    );
  if (record.stamp !== undefined) return record;
  // The writer of a record without a stamp has kept these fields without updating them, so they may be stale.
  const {
    peerRevision: _revision,
    earlierPeerRevision: _earlier,
    unconfirmedStarts: _starts,
    damage: _damage,
    isModified: _isModified,
    ...metadata
  } = record.metadata;
  return { ...record, metadata };
}

async function parseRecord(path: string): Promise<CopyRecord | undefined> {
  const text = await readFile(path, "utf8").catch(unlessMissing);
  const record = v.safeParse(v.pipe(v.string(), v.parseJson(), recordSchema), text);
  return record.success ? record.output : undefined;
}

/** Overwrites a spare file and exchanges it with the record, which needs no free block or inode. */
export async function writeRecord(directory: string, record: CopyRecord): Promise<void> {
  const path = join(directory, recordName);
  const [spare, former] = [`${path}.spare`, `${path}.former`];
  // After an interrupted exchange, the spare file could still be the record on the disk.
  await syncDirectory(directory);
  await using file = await open(spare, constants.O_WRONLY | constants.O_CREAT, 0o600);
  const text = JSON.stringify(record).padEnd((await file.stat()).size);
  await file.writeFile(text);
  // An existing shorter file cannot grow on a full disk, and works without the padding.
  await file.writeFile(" ".repeat(Math.max(0, paddedBytes - text.length))).catch((error: unknown) => {
    if (!isErrno(error, "ENOSPC")) throw error;
  });
  await file.datasync();
  await rm(former, { force: true });
  await link(path, former).catch(unlessMissing);
  await rename(spare, path);
  await rename(former, spare).catch(unlessMissing);
  await syncDirectory(directory);
}

export function unlessMissing(error: unknown): undefined {
  if (!isErrno(error, "ENOENT")) throw error;
}
