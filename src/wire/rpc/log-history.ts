/** Schemas for reading the logs of a node's current and removed containers. */
import * as v from "valibot";
import { countSchema, measureSchema } from "../schemas/scalars.ts";
import { logLinesSchema } from "./streams.ts";

export const logSelectionSchema = v.object({
  namespace: v.string(),
  name: v.exactOptional(v.string()),
  replica: v.exactOptional(countSchema),
  /** Defaults to the first container of each template. */
  container: v.exactOptional(v.string()),
  templateHash: v.exactOptional(v.string()),
});
export type LogSelection = v.InferOutput<typeof logSelectionSchema>;

export const hasLogsSchema = v.object({ hasLogs: v.boolean(), nowMs: measureSchema });

export const historyRequestSchema = v.object({
  ...logSelectionSchema.entries,
  sinceMs: countSchema,
  /** Exclusive. */
  untilMs: v.exactOptional(countSchema),
  tail: v.exactOptional(countSchema),
});
export type HistoryRequest = v.InferOutput<typeof historyRequestSchema>;

const historyLineSchema = v.object({
  ...logLinesSchema.item.entries,
  name: v.string(),
  replica: countSchema,
  templateHash: v.exactOptional(v.string()),
  run: v.exactOptional(countSchema),
});
export type HistoryLine = v.InferOutput<typeof historyLineSchema>;

/** A batch of lines. Counts come before the first line, and announce lines of one `NAME/REPLICA`. */
export const historyItemsSchema = v.array(
  v.union([historyLineSchema, v.object({ slot: v.string(), count: countSchema })]),
);
export type HistoryItem = v.InferOutput<typeof historyItemsSchema>[number];
