/** Schemas of the streams between nodes: their opening headers and their frames. */
import * as v from "valibot";
import { problemSchema } from "../schemas/domain.ts";
import { bytesSchema, countSchema, groupIdSchema, promiseIdSchema } from "../schemas/scalars.ts";

export const logsMethod = "node.logs";
export const logHistoryMethod = "node.log-history";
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

/** A batch of log lines. */
export const logLinesSchema = v.array(
  v.object({
    stream: v.picklist(["stdout", "stderr"]),
    atMs: v.number(),
    text: v.string(),
  }),
);

export const execHeaderSchema = v.object({
  promise: promiseIdSchema,
  /** Defaults to the first container of the spec. */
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

/** Frames of an exec stream, to the process and from it. */
export const execInputSchema = v.variant("kind", [
  v.object({ kind: v.literal("input"), data: bytesSchema }),
  v.object({ kind: v.literal("end") }),
  v.object({ kind: v.literal("resize"), columns: countSchema, rows: countSchema }),
  v.object({ kind: v.literal("kill") }),
  // Sent only to the container of a one-off run.
  v.object({ kind: v.literal("signal"), signal: countSchema }),
]);
export const execOutputSchema = v.variant("kind", [
  v.object({ kind: v.literal("started") }),
  v.object({ kind: v.literal("output"), stream: v.picklist(["stdout", "stderr"]), data: bytesSchema }),
  v.object({ kind: v.literal("exit"), code: v.number() }),
  v.object({ kind: v.literal("problem"), problem: problemSchema }),
]);

/** Header of an attach stream, which then uses the exec frames. */
export const attachHeaderSchema = v.object({
  promise: promiseIdSchema,
  container: containerNameSchema,
  terminal: v.exactOptional(v.object({ columns: countSchema, rows: countSchema })),
});

/** Header of a port-forward stream, which then carries the connection's data in exec frames. */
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

/**
 * Frames of a stream that copies a tar archive into or out of a container. `done` is sent by the side that
 * has the complete archive.
 */
export const copyFrameSchema = v.variant("kind", [
  v.object({ kind: v.literal("started") }),
  v.object({ kind: v.literal("data"), data: bytesSchema }),
  v.object({ kind: v.literal("done") }),
  v.object({ kind: v.literal("problem"), problem: problemSchema }),
]);
