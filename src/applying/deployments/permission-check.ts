/**
 * Throws if the caller lacks a permission or a referenced config does not exist. Runs before the first write,
 * and also for a plan.
 */
import { hasCode, ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { configNamesOf } from "../../model/storage/config.ts";
import { formatCaller } from "../../model/permissions/access.ts";
import { hasRoleIn, type Caller, type Role } from "../../model/permissions/caller.ts";
import { specProblem } from "../../model/permissions/confinement.ts";

export async function refuseForbidden(client: MusterClient, specs: readonly DeploymentSpec[]): Promise<void> {
  for (const spec of specs) if (configNamesOf(spec.template).length > 0) await client.sealed(spec);
  if ((await client.self()).role === "operator") return;
  // `sealed` validates the spec like a real write, but changes nothing.
  for (const spec of specs) await client.sealed(spec).catch(throwIfDenied);
}

/** Throws if the caller's role is too low for an action that takes several requests. Returns the caller. */
export async function requireRole(
  client: MusterClient,
  least: Role,
  action: string,
  namespace?: string,
): Promise<Caller> {
  const self = await client.self();
  const caller = { ...self, name: self.caller };
  if (hasRoleIn(caller, least, namespace)) return caller;
  const message = `${formatCaller(caller)}, and ${action} requires the ${least} role${namespace ? ` in ${namespace}` : ""}`;
  throw new ProblemError({ code: "forbidden", message, next: "ask an operator" });
}

/** Throws if the agent would refuse an operator-only spec, because editors would have a way into the deployment. */
export async function refuseExposed(
  client: MusterClient,
  spec: DeploymentSpec,
  sharers?: readonly string[],
): Promise<void> {
  if (specProblem(spec) !== undefined)
    await client.dryRun(spec, sharers).catch((error: unknown) => {
      if (!(error instanceof ProblemError) || hasCode(error, "forbidden")) throw error;
    });
}

/** Throws the permission and placement errors of a dry run. The real write reports the API's other errors. */
export function throwIfDenied(error: unknown): void {
  if (!(error instanceof ProblemError) || ["forbidden", "unplaceable"].includes(error.problem.code))
    throw error;
}
