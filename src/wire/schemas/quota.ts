/** Schemas of quotas and quota usage, for peer messages and the API. */
import * as v from "valibot";
import {
  limitedResources,
  quotaWildcardsMax,
  type Quota,
  type ReplicaLimits,
} from "../../model/quota/quota.ts";
import type { Checked, FieldsOf } from "./template.ts";
import type { VolumeReservation } from "../../model/quota/storage.ts";

export function reservationsSchemaOf(count: Checked<number>): Checked<readonly VolumeReservation[]> {
  const name = v.exactOptional(v.string());
  return v.pipe(
    v.array(v.object({ csi: name, bytes: count, perReplica: v.exactOptional(v.literal(true)), owner: name })),
    v.description(
      "The space that is reserved for each CSI volume, and for all copies of replicated volumes.",
    ),
  );
}

export function limitFieldsOf(count: Checked<number>) {
  return {
    cpuMillis: count,
    memoryBytes: count,
    unlimited: v.exactOptional(
      v.pipe(
        v.array(v.picklist(limitedResources)),
        v.description(
          "Resources for which a container has no limit, so that its reservation counts instead.",
        ),
      ),
    ),
    volumes: v.exactOptional(reservationsSchemaOf(count)),
  } satisfies FieldsOf<ReplicaLimits>;
}

const wildcardsSchema: Checked<readonly string[]> = v.pipe(
  v.array(
    v.pipe(
      v.string(),
      v.regex(/^\*(\.[a-z\d.-]{1,251})?$/, "expected a wildcard in lower case, such as *.example.org"),
    ),
  ),
  v.minLength(1, "expected at least one wildcard; omit the field for none"),
  v.maxLength(quotaWildcardsMax, `expected ${quotaWildcardsMax} wildcards at most`),
  v.description("The wildcard hosts that editors may add to deployments."),
);

export function quotaFieldsOf(count: Checked<number>) {
  const limit = v.exactOptional(count);
  return {
    cpuMillis: limit,
    memoryBytes: limit,
    replicas: limit,
    storageBytes: limit,
    wildcards: v.exactOptional(wildcardsSchema),
  } satisfies FieldsOf<Quota>;
}
