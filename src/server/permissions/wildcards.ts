/**
 * Authorization of wildcard host names for the ingress. A wildcard gives one namespace every unclaimed name
 * of a domain, so an operator must allow it.
 */
import { wildcardsOf } from "../../model/ingress/claims.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { quoteSelector } from "../../model/permissions/namespace-pattern.ts";

/**
 * Throws `forbidden` if the spec adds a wildcard host that is not listed in the namespace's quota. Wildcards
 * that the deployment already has may stay.
 */
export async function refuseNewWildcards(
  { deployments, quotas }: Pick<NodeApi, "deployments" | "quotas">,
  spec: DeploymentSpec,
): Promise<void> {
  const wanted = wildcardsOf(spec);
  if (wanted.length === 0) return;
  const { name = spec.namespace, quota } = (await quotas.covering(spec.namespace)) ?? {};
  const listed = quota?.wildcards ?? [];
  if (wanted.every((host) => listed.includes(host))) return;
  const current = await deployments.inspect(spec);
  if (!current.ok && current.error.code !== "not-found") throw new ProblemError(current.error);
  const existing = current.ok && current.value.status === "active" ? wildcardsOf(current.value.spec) : [];
  const added = [...new Set(wanted)].filter((host) => !listed.includes(host) && !existing.includes(host));
  if (added.length === 0) return;
  throw new ProblemError({
    code: "forbidden",
    message: `${deploymentName(spec)} uses the wildcard host ${added.join(", ")}, which an operator must allow first`,
    next: `use exact host names instead of the wildcard, or ask an operator to run: muster namespace quota ${quoteSelector(name)} --wildcards '${[...listed, ...added].join(",")}'`,
  });
}
