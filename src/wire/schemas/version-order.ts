/**
 * Schemas for ordering updates across deployments: the versions that a deployment waits for in its `after`
 * dependencies, and the status that each deployment publishes about its own version.
 */
import * as v from "valibot";
import { asCause } from "../../model/causes/cause.ts";
import { dependenciesMax } from "../../model/deployment/start-order.ts";
import { listedCauseMax, versionStandings } from "../../model/deployment/update-order.ts";
import { countSchema, deploymentNameSchema, enumWithFallbackSchema } from "./scalars.ts";

const hashSchema = v.pipe(v.string(), v.maxLength(128));

export const awaitedVersionsSchema = v.pipe(
  v.record(
    deploymentNameSchema,
    v.object({ templateHash: hashSchema, epoch: countSchema, index: countSchema }),
  ),
  v.check((versions) => Object.keys(versions).length <= dependenciesMax),
);

export const declaredOrderEntries = {
  afterVersions: v.exactOptional(awaitedVersionsSchema),
  runsAgain: v.exactOptional(v.literal(true)),
};

export const listedVersionSchema = v.object({
  templateHash: hashSchema,
  standing: enumWithFallbackSchema(versionStandings, "idle"),
  writeIndex: countSchema,
  heldHash: v.exactOptional(hashSchema),
  failure: v.exactOptional(
    v.object({
      templateHash: hashSchema,
      cause: v.pipe(v.string(), v.maxLength(listedCauseMax), v.transform(asCause)),
    }),
  ),
});
