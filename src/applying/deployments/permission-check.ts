/**
 * Throws if the caller lacks a permission or a referenced config does not exist. Runs before the first write,
 * and also for a plan.
 */
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { configNamesOf } from "../../model/storage/config.ts";

export async function refuseForbidden(client: MusterClient, specs: readonly DeploymentSpec[]): Promise<void> {
  for (const spec of specs) if (configNamesOf(spec.template).length > 0) await client.sealed(spec);
  if ((await client.self()).role === "operator") return;
  for (const spec of specs)
    // `sealed` validates the spec like a real write, but changes nothing. Of the API's errors, only
    // permission and placement errors are thrown here. All others are left for the real write to report, as
    // they are when the caller is an operator.
    await client.sealed(spec).catch((error: unknown) => {
      if (!(error instanceof ProblemError) || ["forbidden", "unplaceable"].includes(error.problem.code))
        throw error;
    });
}
