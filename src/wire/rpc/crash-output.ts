/**
 * Schemas of crash output, the last lines that a failed container wrote, as stored and as exchanged between
 * nodes.
 */
import * as v from "valibot";
import { countSchema, idSchema, millisSchema, promiseIdSchema } from "../schemas/scalars.ts";
import { logLinesSchema } from "./streams.ts";

const templateHash = v.pipe(v.string(), v.maxLength(128));
const container = v.pipe(v.string(), v.maxLength(63));

export const storedCrashOutputSchema = v.object({
  deployment: idSchema,
  epoch: countSchema,
  templateHash,
  replica: countSchema,
  container,
  promise: promiseIdSchema,
  /** Wall clock of the node. */
  atMs: millisSchema,
  /** The lines as JSON, encrypted. */
  sealed: v.string(),
});
export type StoredCrashOutput = v.InferOutput<typeof storedCrashOutputSchema>;

/** A query for stored crash output. An absent field matches any value. */
export const crashOutputRequestSchema = v.object({
  deployment: idSchema,
  epoch: countSchema,
  templateHash: v.exactOptional(templateHash),
  replica: v.exactOptional(countSchema),
  container: v.exactOptional(container),
});
export type CrashOutputRequest = v.InferOutput<typeof crashOutputRequestSchema>;

/** The newest crash output that matches the request. */
export const crashOutputResponseSchema = v.object({
  words: v.exactOptional(v.object({ replica: countSchema, atMs: millisSchema, lines: logLinesSchema })),
});
export type CrashOutputResponse = v.InferOutput<typeof crashOutputResponseSchema>;
