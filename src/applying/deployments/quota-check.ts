/** Checks all declarations together against their namespace quotas, before the first write. */
import { ProblemError } from "../../model/problems/problem.ts";
import { demandOf } from "../../model/quota/quota.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { withWorkloadPlaces } from "../resolved.ts";
import type { Key, Resolved } from "../declared.ts";

export interface WithinQuota {
  /** The specs in their given order, except that those freeing quota come first. */
  readonly inOrder: readonly DeploymentSpec[];
  /** The specs that shrink and so free quota. */
  readonly first: readonly DeploymentSpec[];
  /** The specs that fit only after pruning. */
  readonly afterDeletions: readonly DeploymentSpec[];
  /** One error for each namespace whose quota would be exceeded. */
  readonly refusals: readonly ProblemError[];
}

export async function withinQuota(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  toPrune: readonly Key[],
  resolved?: Resolved,
): Promise<WithinQuota> {
  const first: DeploymentSpec[] = [];
  const afterDeletions: DeploymentSpec[] = [];
  const refusals: ProblemError[] = [];
  for (const [namespace, own] of Map.groupBy(specs, (spec) => spec.namespace)) {
    const deleted = toPrune.filter((key) => key.namespace === namespace).map(({ name }) => name);
    const order = await client
      .planQuota(namespace, { declared: own.map(demandOf), deleted })
      .catch(refusalOf);
    if (order instanceof ProblemError) {
      refusals.push(withWorkloadPlaces(order, namespace, resolved));
      continue;
    }
    const named = (name: string): readonly DeploymentSpec[] => own.filter((spec) => spec.name === name);
    first.push(...order.first.flatMap(named));
    afterDeletions.push(...order.afterDeletions.flatMap(named));
  }
  const inOrder = [...new Set([...first, ...specs])].filter((spec) => !afterDeletions.includes(spec));
  return { inOrder, first, afterDeletions, refusals };
}

function refusalOf(error: unknown): ProblemError {
  if (!(error instanceof ProblemError)) throw error;
  const { code } = error.problem;
  if (code === "over-quota" || code === "no-quorum") return error;
  throw error;
}

/** Returns the error for a spec in `afterDeletions` when pruning does not happen. */
export function overQuotaError(spec: DeploymentSpec): ProblemError {
  return new ProblemError({
    code: "over-quota",
    message: `${deploymentName(spec)} was not applied: it fits the namespace quota only after pruning, and pruning was skipped`,
    next: "fix the errors, then apply again",
  });
}
