/**
 * Decoding of directory messages in the legacy form, which is the wire format of Muster 0.1.0. A 0.2.0 agent
 * sends that form in three cases: until it has found its fleet after a start, to a peer that it does not know
 * yet, and while it remembers a 0.1.0 machine. A 0.2.0 agent can always read the current form, so replies
 * need no translation.
 *
 * A ref (a record's kind and key) or a hash in the legacy form does not name the real kind of its record. The
 * kind is taken from the local record with the same key.
 *
 * Anti-entropy compares records in pages. A page's key range is not translated, although the two forms sort
 * differently. At a page boundary this node may therefore return a record that the sender already has, which
 * is harmless. This node may also fail to request a record that it lacks, and gets that record later, in a
 * comparison that it starts itself.
 */
import * as v from "valibot";
import { recordKinds } from "../../../../core/directory/kinds/table.ts";
import type { Digest, DirectoryMessage } from "../../../../core/directory/protocol.ts";
import { recordHash, type DirectoryRecord, type RecordRef } from "../../../../core/directory/record.ts";
import { directoryMessageSchemaOf } from "../../../../wire/cohort/directory.ts";
import { charterSchema } from "../../../../wire/schemas/domain.ts";
import { countSchema } from "../../../../wire/schemas/scalars.ts";
import { eitherRecordSchema, newFormOf, oldHashOf, oldKinds } from "./records.ts";

export type HeldHere = (ref: RecordRef) => DirectoryRecord | undefined;

const oldClaimSchema = v.pipe(
  v.variant("kind", [
    v.object({ kind: v.literal("claim"), sequence: countSchema, charter: charterSchema }),
    v.object({
      kind: v.literal("claimed"),
      sequence: countSchema,
      charter: charterSchema,
      isPublished: v.boolean(),
    }),
    v.object({ kind: v.literal("unclaim"), charter: charterSchema }),
  ]),
  v.transform(({ charter, ...rest }) => ({
    ...rest,
    record: newFormOf({ kind: "charter", key: charter.deployment, charter }),
  })),
);

/**
 * Parses a message in either form, and converts its records to the current form. `withNewRefs` converts refs
 * and hashes.
 */
export const eitherMessageSchema: v.GenericSchema<unknown, DirectoryMessage> = v.union([
  directoryMessageSchemaOf(recordKinds, v.pipe(eitherRecordSchema, v.transform(newFormOf))),
  oldClaimSchema,
]);

/**
 * Converts legacy refs and hashes. A ref without a local record is left unchanged, so the response repeats
 * the sender's ref.
 */
export function withNewRefs(message: DirectoryMessage, held: HeldHere): DirectoryMessage {
  const localRecordFor = ({ kind, key }: RecordRef): DirectoryRecord | undefined =>
    recordKinds
      .filter((other) => other !== kind && oldKinds[other] === kind)
      .map((other) => held({ kind: other, key }))
      .find((record) => record !== undefined);
  const ref = (old: RecordRef): RecordRef => ({ kind: localRecordFor(old)?.kind ?? old.kind, key: old.key });
  const digest = (old: Digest): Digest => {
    const record = localRecordFor(old);
    if (record === undefined) return old;
    const hashes = hashesOf(record);
    return { kind: record.kind, key: old.key, hash: old.hash === hashes.old ? hashes.new : old.hash };
  };
  if (message.kind === "fetch") return { ...message, ref: ref(message.ref) };
  if (message.kind === "stored" || message.kind === "compare")
    return { ...message, digests: message.digests.map(digest) };
  if (message.kind === "compared")
    return { ...message, same: message.same.map(digest), wanted: message.wanted.map(ref) };
  return message;
}

interface Hashes {
  readonly old: string | undefined;
  readonly new: string;
}

/** A cache of record hashes. Records are immutable, so a cached hash never becomes stale. */
const hashed = new WeakMap<DirectoryRecord, Hashes>();

function hashesOf(record: DirectoryRecord): Hashes {
  const known = hashed.get(record);
  if (known !== undefined) return known;
  const hashes = { old: oldHashOf(record), new: recordHash(record) };
  hashed.set(record, hashes);
  return hashes;
}
