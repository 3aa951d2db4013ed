/** The check that this node can enforce a replica's quota, for offers and for awards. */
import type { NodeId } from "../../../model/ids.ts";
import { unenforcedLimit } from "../../../model/quota/enforcement.ts";
import type { PlacementRequest, Refusal } from "../../../model/scheduling/offers.ts";
import type { CgroupFeature } from "../../../model/usage/cgroup-features.ts";
import type { Quotas } from "../../fleet/quotas.ts";

export interface UnenforcedQuotaPorts {
  readonly missingCgroupFeatures?: readonly CgroupFeature[];
  readonly quotas: Pick<Quotas, "of">;
}

export async function unenforcedQuota(
  { missingCgroupFeatures: missing = [], quotas }: UnenforcedQuotaPorts,
  node: NodeId,
  needs: Pick<PlacementRequest, "name" | "access" | "runtime">,
): Promise<Refusal | undefined> {
  const quota = missing.length === 0 ? undefined : await quotas.of(needs.name?.split("/")[0] ?? "");
  const detail = quota && unenforcedLimit(quota, missing, needs);
  return detail && { node, reason: "policy", detail };
}
