/** The schemas of a history's hash chain. */
import * as v from "valibot";
import { historyOrigins } from "../../model/history/chain.ts";
import { countSchema } from "./scalars.ts";

/** Accepts any short text, so that a damaged hash is reported by verification and does not stop the cohort. */
const eventHashSchema = v.pipe(v.string(), v.maxLength(64));

export const checkpointSchema = v.object({ number: countSchema, hash: eventHashSchema });
export const historyOriginSchema = v.picklist(historyOrigins);

export const chainFields = {
  number: v.exactOptional(countSchema),
  previousHash: v.exactOptional(eventHashSchema),
  hash: v.exactOptional(eventHashSchema),
};
