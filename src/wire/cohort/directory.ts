/** Schemas of directory messages. The schemas of the records are in the directory's table of record kinds. */
import * as v from "valibot";
import { countSchema, idSchema, nameSchema, textSchema } from "../schemas/scalars.ts";
import { byKind } from "../schemas/by-kind.ts";

export const namespaceEntrySchema = v.object({
  name: nameSchema,
  isOpen: v.boolean(),
  reopenings: countSchema,
  stage: v.exactOptional(v.picklist(["unused", "freed"])),
  skippedIds: v.exactOptional(countSchema),
});

/** A node's list of the fleet's namespaces, as sent and stored. */
export const knownNamespacesSchema = v.pipe(v.array(namespaceEntrySchema), v.maxLength(10_000));

export type KnownNamespaces = v.InferOutput<typeof knownNamespacesSchema>;

/**
 * Returns the RPC that synchronizes a directory record of which every node has a copy. The receiver merges
 * the request's entries into its own copy. If the merged copy's hash differs from the request's `hash`, the
 * receiver responds with its entries.
 */
export function copyMethodOf<Entry>(kind: string, entries: v.GenericSchema<unknown, readonly Entry[]>) {
  return {
    name: `fleet.record.${kind}`,
    request: v.object({ hash: v.pipe(v.string(), v.maxLength(64)), entries }),
    response: v.object({ entries: v.exactOptional(entries) }),
  };
}

const refTextSchema = v.pipe(v.string(), v.maxLength(64));
const listMax = 1_024;
const gone = v.array(
  v.object({
    name: v.pipe(v.string(), v.maxLength(63)),
    forMs: v.pipe(v.number(), v.finite()),
    serial: countSchema,
  }),
);

/** How far the tombstones are evicted, as sent and stored. */
export const evictionStateSchema = v.object({
  newest: countSchema,
  evicted: v.pipe(
    v.array(v.object({ table: nameSchema, serial: countSchema, epoch: countSchema })),
    v.maxLength(64),
  ),
});

/** Returns the RPCs that run a request on a directory node of its key. Only partial views use them. */
export function forwardMethodsOf<Kind extends string, Record>(
  kinds: readonly Kind[],
  record: v.GenericSchema<unknown, Record>,
) {
  const respondents = v.pipe(v.array(idSchema), v.maxLength(listMax));
  return {
    get: {
      name: "directory.get",
      request: v.object({ kind: v.picklist(kinds), key: idSchema }),
      response: v.object({
        record: v.optional(record),
        isComplete: v.boolean(),
        respondents,
        evictedEpoch: v.exactOptional(countSchema),
      }),
    },
    put: {
      name: "directory.put",
      request: v.object({ record, gone: v.pipe(gone, v.maxLength(10_000)) }),
      response: v.object({ record, isSettled: v.boolean() }),
    },
    claim: {
      name: "directory.claim",
      request: record,
      response: v.object({ record, isCertain: v.boolean(), isPublished: v.boolean() }),
    },
    isFull: { name: "directory.is-full", request: textSchema, response: v.boolean() },
    witnesses: {
      name: "directory.witnesses",
      request: idSchema,
      response: v.pipe(respondents, v.maxLength(5)),
    },
    unclaim: { name: "directory.unclaim", request: record, response: v.object({}) },
  };
}

export function directoryMessageSchemaOf<Kind extends string, Record>(
  kinds: readonly Kind[],
  record: v.GenericSchema<unknown, Record>,
) {
  const ref = v.object({ kind: v.picklist(kinds), key: idSchema });
  const digest = v.object({ ...ref.entries, hash: v.pipe(v.string(), v.maxLength(64)) });
  const copy = v.object({ record, gone });
  const copies = v.pipe(v.array(copy), v.maxLength(listMax));
  const digests = v.pipe(v.array(digest), v.maxLength(listMax));
  const sequence = countSchema;
  const evictions = v.exactOptional(evictionStateSchema);
  return byKind([
    v.object({ kind: v.literal("store"), evictions, sequence, copies }),
    v.object({ kind: v.literal("stored"), evictions, sequence, digests, newer: copies }),
    v.object({ kind: v.literal("claim"), evictions, sequence, record }),
    v.object({ kind: v.literal("claimed"), evictions, sequence, record, isPublished: v.boolean() }),
    v.object({ kind: v.literal("unclaim"), evictions, record }),
    v.object({
      kind: v.literal("fetch"),
      evictions,
      sequence,
      ref,
      knownHash: v.exactOptional(v.pipe(v.string(), v.maxLength(64))),
    }),
    v.object({
      kind: v.literal("found"),
      evictions,
      sequence,
      copy: v.optional(copy),
      isSameCopy: v.exactOptional(v.literal(true)),
    }),
    v.object({
      kind: v.literal("compare"),
      evictions,
      digests,
      range: v.optional(v.object({ after: refTextSchema, through: refTextSchema })),
    }),
    v.object({
      kind: v.literal("compared"),
      evictions,
      same: digests,
      wanted: v.pipe(v.array(ref), v.maxLength(listMax)),
      copies,
    }),
  ]);
}
