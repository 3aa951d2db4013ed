/** Schemas of the messages between the members of a Raft group, and of log entries on disk. */
import * as v from "valibot";
import { bytesSchema, countSchema, groupIdSchema, idSchema } from "../schemas/scalars.ts";
import { byKind } from "../schemas/by-kind.ts";

const membersSchema = v.pipe(v.array(idSchema), v.maxLength(64));

const confChangeSchema = v.object({
  transition: v.picklist(["auto", "implicit", "explicit"]),
  changes: v.pipe(
    v.array(
      v.object({ kind: v.picklist(["add-voter", "add-learner", "remove", "update"]), member: idSchema }),
    ),
    v.maxLength(64),
  ),
  context: bytesSchema,
});

export const entrySchema = byKind([
  v.object({ kind: v.literal("normal"), term: countSchema, index: countSchema, data: bytesSchema }),
  v.object({
    kind: v.literal("conf-change"),
    term: countSchema,
    index: countSchema,
    change: confChangeSchema,
  }),
]);

const confStateSchema = v.object({
  voters: membersSchema,
  votersOutgoing: membersSchema,
  learners: membersSchema,
  learnersNext: membersSchema,
  autoLeave: v.boolean(),
});

export const snapshotSchema = v.object({
  index: countSchema,
  term: countSchema,
  conf: confStateSchema,
  data: bytesSchema,
});

export const hardStateSchema = v.object({
  term: countSchema,
  vote: v.optional(idSchema),
  commit: countSchema,
});

const envelope = { from: idSchema, to: idSchema, term: countSchema };

export const messageSchema = byKind([
  v.object({
    ...envelope,
    kind: v.picklist(["vote", "pre-vote"]),
    lastIndex: countSchema,
    lastTerm: countSchema,
    reason: v.picklist(["timeout", "transfer", "leader-dead"]),
  }),
  v.object({
    ...envelope,
    kind: v.picklist(["vote-response", "pre-vote-response"]),
    rejected: v.boolean(),
    commit: countSchema,
    commitTerm: countSchema,
  }),
  v.object({
    ...envelope,
    kind: v.literal("append"),
    prevIndex: countSchema,
    prevTerm: countSchema,
    entries: v.array(entrySchema),
    commit: countSchema,
  }),
  v.object({
    ...envelope,
    kind: v.literal("append-response"),
    index: countSchema,
    rejected: v.boolean(),
    hintIndex: countSchema,
    hintTerm: countSchema,
  }),
  v.object({
    ...envelope,
    kind: v.literal("heartbeat"),
    commit: countSchema,
    readSequence: countSchema,
    rests: v.exactOptional(v.literal(true)),
  }),
  v.object({
    ...envelope,
    kind: v.literal("heartbeat-response"),
    readSequence: countSchema,
    rests: v.exactOptional(v.literal(true)),
  }),
  v.object({ ...envelope, kind: v.literal("snapshot"), snapshot: snapshotSchema }),
  v.object({ ...envelope, kind: v.literal("timeout-now") }),
]);

/** One message on the consensus channel, with Raft messages for a single group. */
export const groupMessagesSchema = v.object({
  group: groupIdSchema,
  messages: v.pipe(v.array(messageSchema), v.maxLength(1_024)),
});

/**
 * Set for a quiesced Raft group (`src/core/consensus/quiescence.ts`). Omitted if the receiver might not
 * support quiescence.
 */
const quiescedSchema = v.optional(v.boolean());
const heartbeatSchema = v.tuple([groupIdSchema, countSchema, countSchema, countSchema, quiescedSchema]);
const heartbeatResponseSchema = v.tuple([groupIdSchema, countSchema, countSchema, quiescedSchema]);

/**
 * One message on the heartbeat channel, with heartbeats and responses for any number of Raft groups. There is
 * no sender field, because the connection identifies the sender.
 */
export const heartbeatBatchSchema = v.object({
  /** Tuples of group, term, commit index, read sequence and quiesce flag. */
  beats: v.pipe(v.array(heartbeatSchema), v.maxLength(1_024)),
  /** Tuples of group, term, read sequence and quiesce flag. */
  answers: v.pipe(v.array(heartbeatResponseSchema), v.maxLength(1_024)),
});
