/** Streams between nodes: what opens them, and their frames. */
import * as v from "valibot";
import { problemSchema } from "./nouns.ts";
import { bytesSchema, countSchema, groupIdSchema, promiseIdSchema } from "./scalars.ts";

export const logsMethod = "node.logs";
export const execMethod = "node.exec";
export const eventsMethod = "cohort.events";
export const attachMethod = "node.attach";
export const copyMethod = "node.copy";
export const forwardMethod = "node.forward";

const containerNameSchema = v.pipe(v.string(), v.minLength(1), v.maxLength(63));

export const logsHeaderSchema = v.object({
  promise: promiseIdSchema,
  follow: v.boolean(),
  tail: v.exactOptional(countSchema),
  sinceMs: v.exactOptional(countSchema),
  container: v.exactOptional(containerNameSchema),
});

/** Lines that were there at once. */
export const logLinesSchema = v.array(
  v.object({
    stream: v.picklist(["stdout", "stderr"]),
    atMs: v.number(),
    text: v.string(),
  }),
);

export const execHeaderSchema = v.object({
  promise: promiseIdSchema,
  /** Absent: the first of the spec. */
  container: v.exactOptional(containerNameSchema),
  request: v.object({
    args: v.pipe(v.array(v.string()), v.minLength(1)),
    env: v.array(v.string()),
    terminal: v.exactOptional(v.object({ columns: countSchema, rows: countSchema })),
    user: v.exactOptional(v.string()),
    workingDirectory: v.exactOptional(v.string()),
  }),
});

export const eventsHeaderSchema = v.object({
  group: groupIdSchema,
  follow: v.boolean(),
  sinceIndex: countSchema,
  tail: v.exactOptional(countSchema),
});

/** Frames of an exec stream, towards the process and back. */
export const execInputSchema = v.variant("kind", [
  v.object({ kind: v.literal("input"), data: bytesSchema }),
  v.object({ kind: v.literal("end") }),
  v.object({ kind: v.literal("resize"), columns: countSchema, rows: countSchema }),
  v.object({ kind: v.literal("kill") }),
  // Sent to one-offs.
  v.object({ kind: v.literal("signal"), signal: countSchema }),
]);
export const execOutputSchema = v.variant("kind", [
  v.object({ kind: v.literal("started") }),
  v.object({ kind: v.literal("output"), stream: v.picklist(["stdout", "stderr"]), data: bytesSchema }),
  v.object({ kind: v.literal("exit"), code: v.number() }),
  v.object({ kind: v.literal("problem"), problem: problemSchema }),
]);

/** The frames that follow are those of an exec. */
export const attachHeaderSchema = v.object({
  promise: promiseIdSchema,
  container: containerNameSchema,
  terminal: v.exactOptional(v.object({ columns: countSchema, rows: countSchema })),
});

/** The frames that follow are those of an exec, whose output and input are the connection's. */
export const forwardHeaderSchema = v.object({
  promise: promiseIdSchema,
  port: v.pipe(countSchema, v.minValue(1), v.maxValue(65_535)),
});

export const copyHeaderSchema = v.object({
  promise: promiseIdSchema,
  container: containerNameSchema,
  direction: v.picklist(["in", "out"]),
  path: v.pipe(v.string(), v.minLength(1), v.maxLength(4_096)),
});

/** Of an archive; who has all of it says `done`. */
export const copyFrameSchema = v.variant("kind", [
  v.object({ kind: v.literal("started") }),
  v.object({ kind: v.literal("data"), data: bytesSchema }),
  v.object({ kind: v.literal("done") }),
  v.object({ kind: v.literal("problem"), problem: problemSchema }),
]);
