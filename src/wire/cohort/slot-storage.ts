/** Schemas of the Raft log's records of a slot's storage, and of the RPC that reads and changes them. */
import * as v from "valibot";
import {
  ancestorsMax,
  branchHoldersMax,
  chosenOverMax,
  unconfirmedStartsMax,
} from "../../model/storage/replication.ts";
import { differingFilesMax } from "../../model/storage/verification.ts";
import {
  countSchema,
  groupIdSchema,
  idSchema,
  millisSchema,
  promiseIdSchema,
  textSchema,
  causeSchema,
  messageSchema,
  measureSchema,
} from "../schemas/scalars.ts";

export const generationSchema = v.object({
  lineage: v.pipe(v.string(), v.maxLength(128)),
  number: countSchema,
});

const versionSchema = v.object({
  node: idSchema,
  generation: generationSchema,
  revision: countSchema,
  writtenMs: millisSchema,
});

export const unconfirmedStartsSchema = v.pipe(
  v.array(versionSchema),
  v.maxLength(unconfirmedStartsMax),
  v.readonly(),
);

const branch = {
  id: v.pipe(v.string(), v.maxLength(32)),
  holders: v.pipe(v.array(idSchema), v.maxLength(branchHoldersMax), v.readonly()),
};

/** The fields of a copy's metadata that say where its content comes from. */
export const originEntries = {
  ancestry: v.exactOptional(
    v.object({
      generation: generationSchema,
      unknownUntil: countSchema,
      branch: v.object(branch),
      ancestors: v.pipe(
        v.array(v.object({ ...branch, last: versionSchema, next: countSchema })),
        v.maxLength(ancestorsMax),
        v.readonly(),
      ),
    }),
  ),
  chosenOver: v.exactOptional(
    v.pipe(v.array(generationSchema.entries.lineage), v.maxLength(chosenOverMax), v.readonly()),
  ),
};

const warningsSchema = v.pipe(
  v.array(v.object({ kind: textSchema, message: messageSchema })),
  v.maxLength(8),
  v.readonly(),
);

const nodes = v.pipe(v.tuple([idSchema, idSchema]), v.readonly());
export const differenceSchema = v.variant("kind", [
  v.object({
    kind: v.literal("blocks"),
    nodes,
    bytes: countSchema,
    files: v.pipe(v.array(messageSchema), v.maxLength(differingFilesMax), v.readonly()),
  }),
  v.object({ kind: v.literal("history"), nodes, restoredMs: millisSchema, laterMs: millisSchema }),
]);

export const slotCopiesSchema = v.object({
  generation: generationSchema,
  stored: generationSchema,
  primary: idSchema,
  current: v.pipe(v.array(idSchema), v.readonly()),
  secondary: v.exactOptional(idSchema),
  outdated: v.pipe(v.array(v.object({ node: idSchema, sinceMs: millisSchema })), v.readonly()),
  isForced: v.exactOptional(v.literal(true)),
  problem: v.exactOptional(messageSchema),
  placementProblem: v.exactOptional(messageSchema),
  refusal: v.exactOptional(messageSchema),
  failure: v.exactOptional(messageSchema),
  moveTo: v.exactOptional(idSchema),
  isPending: v.exactOptional(v.literal(true)),
  failedOn: v.exactOptional(idSchema),
  warnings: v.exactOptional(warningsSchema),
  imageBytes: v.exactOptional(measureSchema),
  verification: v.exactOptional(
    v.object({
      round: countSchema,
      isRequested: v.exactOptional(v.literal(true)),
      endedMs: v.exactOptional(millisSchema),
      error: v.exactOptional(messageSchema),
    }),
  ),
  difference: v.exactOptional(differenceSchema),
});

export const secondaryStepSchema = v.variant("kind", [
  v.object({ kind: v.literal("choose"), node: idSchema }),
  v.object({
    kind: v.literal("explain"),
    placementProblem: v.exactOptional(messageSchema),
    refusal: v.exactOptional(messageSchema),
  }),
  v.object({ kind: v.literal("swap"), reason: causeSchema }),
  v.object({ kind: v.literal("stay"), reason: causeSchema }),
]);

export const storageRequestSchema = v.variant("kind", [
  v.object({
    kind: v.literal("status"),
    problem: v.exactOptional(messageSchema),
    warnings: v.exactOptional(warningsSchema),
    imageBytes: v.exactOptional(measureSchema),
  }),
  v.object({
    kind: v.literal("begin"),
    basis: v.exactOptional(generationSchema),
    stored: generationSchema,
    keepsCurrent: v.exactOptional(v.literal(true)),
    replacement: v.exactOptional(idSchema),
  }),
  v.object({ kind: v.literal("synced"), basis: generationSchema, node: idSchema }),
  v.object({
    kind: v.literal("unusable"),
    basis: generationSchema,
    cause: messageSchema,
    staysCurrent: v.exactOptional(v.literal(true)),
  }),
  v.object({
    kind: v.literal("verified"),
    basis: generationSchema,
    node: idSchema,
    round: countSchema,
    difference: v.exactOptional(differenceSchema),
    error: v.exactOptional(messageSchema),
  }),
  v.object({ kind: v.literal("redirect"), node: idSchema }),
  v.object({ kind: v.literal("stale"), basis: generationSchema }),
  v.object({ kind: v.literal("exported"), basis: generationSchema }),
]);

const storageResponseSchema = v.object({
  isHolder: v.boolean(),
  copies: v.exactOptional(slotCopiesSchema),
  storageBytes: countSchema,
  syncEveryMs: v.exactOptional(countSchema),
  verifyEveryMs: v.exactOptional(countSchema),
});

export const storageMethod = {
  name: "cohort.storage",
  request: v.object({ group: groupIdSchema, promise: promiseIdSchema, request: storageRequestSchema }),
  response: v.variant("kind", [
    v.object({ kind: v.literal("done"), value: storageResponseSchema }),
    v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
    v.object({ kind: v.literal("unknown-group") }),
  ]),
} as const;

/** Asks a node for its copies of one deployment's volumes, without old copies. */
export const foundCopiesMethod = {
  name: "node.found-copies",
  request: v.object({ deployment: idSchema }),
  response: v.array(
    v.object({
      replica: countSchema,
      generation: generationSchema,
      state: v.picklist(["inconsistent", "consistent", "closed"]),
      peer: v.exactOptional(idSchema),
      writtenMs: millisSchema,
    }),
  ),
} as const;
