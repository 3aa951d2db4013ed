/** What the caller may not do is refused before the first change, and by a plan as well. So is a config that is not there. */
import { ProblemError } from "../../model/problem.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { configNamesOf } from "../../model/config.ts";

export async function refuseForbidden(client: MusterClient, specs: readonly DeploymentSpec[]): Promise<void> {
  for (const spec of specs) if (configNamesOf(spec.template).length > 0) await client.sealed(spec);
  if ((await client.self()).role === "operator") return;
  for (const spec of specs)
    // Sealing judges a spec as a declaration does, and changes nothing. Other faults are told where root hears of them.
    await client.sealed(spec).catch((error: unknown) => {
      if (!(error instanceof ProblemError) || ["forbidden", "unplaceable"].includes(error.problem.code))
        throw error;
    });
}
