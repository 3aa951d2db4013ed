/** The response to a repeated request that a check on this node has refused. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { WriteResponse } from "../../../api/writes.ts";
import { ok, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { appliedOnMembers, type AppliedRequestsPorts } from "../../cohorts/routing/applied-requests.ts";
import type { WitnessPorts } from "../../bootstrap/witnesses.ts";
import { liveRecord, type LookUpPorts } from "./look-up.ts";

/** The codes of the checks that precede a write, and that a request can fail although it has passed them before. */
const checkCodes: ReadonlySet<Problem["code"]> = new Set([
  "conflict",
  "forbidden",
  "invalid-spec",
  "over-quota",
  "unplaceable",
]);

/**
 * Replaces a refusal with the first response, if the request has already been applied. Quotas, ports and configs
 * are checked before the leader can recognize a repeat, and their refusal would claim that nothing was changed.
 */
export async function orFirstResponse(
  ports: AppliedRequestsPorts & LookUpPorts & WitnessPorts,
  key: DeploymentKey,
  requestId: string,
  outcome: Outcome<WriteResponse, Problem>,
): Promise<Outcome<WriteResponse, Problem>> {
  if (outcome.ok || !checkCodes.has(outcome.error.code)) return outcome;
  const record = await liveRecord(ports, key);
  const applied = record.ok ? await appliedOnMembers(ports, record.value, requestId) : [];
  const first = applied.find((one) => one.requestId === requestId);
  return first === undefined ? outcome : ok(first.receipt);
}
