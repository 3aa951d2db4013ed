/** Namespace quotas, all in one record. A removed quota is an entry without limits. */
import * as v from "valibot";
import { computeResources, type NamedQuota, type Quota } from "../../../model/quota/quota.ts";
import { quotaFieldsOf } from "../../../wire/schemas/quota.ts";
import { countSchema, nameSchema } from "../../../wire/schemas/scalars.ts";
import type { Kind } from "./kind.ts";

export interface QuotaEntry extends NamedQuota {
  /** A counter that orders changes. The wall clock is only its lower bound, and only when a limit is set. */
  readonly atMs: number;
}

const { storageBytes: _storageBytes, ...quotaFields } = quotaFieldsOf(countSchema);

export const quotas: Kind<QuotaEntry> = {
  schema: v.object({ name: nameSchema, atMs: countSchema, quota: v.object(quotaFields) }),
  name: ({ name }) => name,
  /** The later entry wins. On a tie the lower quota wins, judged by the first limit that differs. */
  merge: (a, b) => ((a.atMs - b.atMs || compareQuotas(b.quota, a.quota)) >= 0 ? a : b),
  text: ({ name, atMs, quota }) =>
    JSON.stringify([
      name,
      atMs,
      ...computeResources.map((resource) => quota[resource] ?? "none"),
      ...(quota.wildcards ?? []),
    ]),
};

function compareQuotas(a: Quota, b: Quota): number {
  const resource = computeResources.find((one) => a[one] !== b[one]);
  if (resource !== undefined) return (a[resource] ?? Infinity) - (b[resource] ?? Infinity);
  const [first = "", second = ""] = [a.wildcards?.join(), b.wildcards?.join()];
  return Number(first > second) - Number(first < second);
}
