/** The schema of the spec version on which a conditional write is based. */
import * as v from "valibot";
import { scaleSchema, sleepSchema } from "../schemas/domain.ts";
import { countSchema, placeSchema, dependenciesSchema, reachEntries } from "../schemas/scalars.ts";

export const hashSchema = v.pipe(v.string(), v.maxLength(128));

export const specVersionSchema = v.object({
  templateHash: hashSchema,
  replicas: countSchema,
  scale: v.exactOptional(scaleSchema),
  sleep: v.exactOptional(sleepSchema),
  ...reachEntries,
  reachDigest: v.exactOptional(hashSchema),
  after: v.exactOptional(dependenciesSchema),
  place: v.exactOptional(placeSchema),
  programsDigest: v.exactOptional(hashSchema),
  documentDigest: v.exactOptional(hashSchema),
});
