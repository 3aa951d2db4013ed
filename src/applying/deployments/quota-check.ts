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
  /** The errors of the quotas that the apply would exceed. */
  readonly refusals: readonly ProblemError[];
}

export async function withinQuota(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  toPrune: readonly Key[],
  resolved?: Resolved,
): Promise<WithinQuota> {
  const plan = (own: readonly DeploymentSpec[]): Promise<Planned> => planOf(client, own, toPrune, resolved);
  const single: Planned[] = [];
  for (const own of Map.groupBy(specs, (spec) => spec.namespace).values()) single.push(await plan(own));
  const plans: Planned[] = [];
  // Namespaces that share a quota must also fit together.
  for (const same of Map.groupBy(single, (one) => one.sharedQuota ?? one).values())
    plans.push(...(same.length === 1 ? same : [await plan(same.flatMap((one) => one.specs))]));
  const first = plans.flatMap((one) => one.first);
  const afterDeletions = plans.flatMap((one) => one.afterDeletions);
  const refusals = plans.flatMap((one) => one.refusals);
  const inOrder = [...new Set([...first, ...specs])].filter((spec) => !afterDeletions.includes(spec));
  return { inOrder, first, afterDeletions, refusals };
}

interface Planned extends Omit<WithinQuota, "inOrder"> {
  readonly specs: readonly DeploymentSpec[];
  readonly sharedQuota?: string | undefined;
}

/** Plans specs that are under one quota. */
async function planOf(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  toPrune: readonly Key[],
  resolved: Resolved | undefined,
): Promise<Planned> {
  const namespaces = new Set(specs.map((spec) => spec.namespace));
  const [home = ""] = namespaces;
  const nameOf = (key: Key): string => (key.namespace === home ? key.name : deploymentName(key));
  const declared = specs.map((spec) => ({ ...demandOf(spec), name: nameOf(spec) }));
  const deleted = toPrune.filter((key) => namespaces.has(key.namespace)).map(nameOf);
  const order = await client.planQuota(home, { declared, deleted }).catch(refusalOf);
  if (order instanceof ProblemError)
    return { specs, first: [], afterDeletions: [], refusals: [withWorkloadPlaces(order, home, resolved)] };
  const named = (name: string): readonly DeploymentSpec[] => specs.filter((spec) => nameOf(spec) === name);
  const [first, afterDeletions] = [order.first.flatMap(named), order.afterDeletions.flatMap(named)];
  return { specs, first, afterDeletions, refusals: [], sharedQuota: order.sharedQuota };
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
