/** Response schemas for quotas. */
import * as v from "valibot";
import type { QuotaOrder } from "../../model/quota/verdict.ts";
import { limitFieldsOf, quotaFieldsOf } from "../../wire/schemas/quota.ts";
import { countSchema as count } from "../../wire/schemas/scalars.ts";
import type { Checked } from "../../wire/schemas/template.ts";

const names = (description: string) => v.pipe(v.array(v.string()), v.description(description));

const { volumes: _volumes, ...limitFields } = limitFieldsOf(count);
const optionalCount = (description: string) => v.exactOptional(v.pipe(count, v.description(description)));
const storageBytes = optionalCount("Present only if the quota limits storage.");

/** The fields of a namespace that has a quota. */
export const quotaAndUse = {
  quota: v.exactOptional(v.strictObject(quotaFieldsOf(count))),
  use: v.exactOptional(
    v.strictObject({
      cpuMillis: count,
      memoryBytes: count,
      replicas: count,
      deployments: v.array(
        v.strictObject({
          name: v.string(),
          replicas: count,
          ...limitFields,
          storageBytes,
          unsizedVolumes: optionalCount("CSI volumes that have no size, and do not exist yet."),
        }),
      ),
      storageBytes,
      snapshotBytes: optionalCount("The part of the storage that snapshots and their operations take."),
      storageUnreachable: v.exactOptional(
        names("Machines that did not respond, so the storage may be too low."),
      ),
      unreachable: v.exactOptional(names("Machines that did not respond, so the totals may be too low.")),
    }),
  ),
};

export const quotaOrderSchema: Checked<QuotaOrder> = v.strictObject({
  first: names("Deployments to apply first, because they free quota."),
  afterDeletions: names("Deployments to apply last, because they need the quota that deletions free."),
  sharedQuota: v.exactOptional(
    v.pipe(v.string(), v.description("The pattern whose quota the namespace shares.")),
  ),
});
