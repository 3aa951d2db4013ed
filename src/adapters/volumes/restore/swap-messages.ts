/** The input and the output of the process `internal-swap`. */
import * as v from "valibot";
import { recordSchema } from "../snapshots/layout.ts";

export const swapRequestSchema = v.object({
  root: v.string(),
  agentPid: v.number(),
  /** Without this, the process recovers. */
  commit: v.exactOptional(
    v.object({ replaced: recordSchema, targets: v.array(v.tuple([v.string(), v.string()])) }),
  ),
});

export const stagedSchema = v.array(v.object({ id: v.string(), replaced: v.exactOptional(recordSchema) }));
