/** What the caller may not do is refused before the first change, and by a plan as well. */
import { ProblemError } from "../../../model/problem.ts";
import type { DeploymentSpec } from "../../../model/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";

export async function refuseForbidden(client: MusterClient, specs: readonly DeploymentSpec[]): Promise<void> {
  const self = await client.self().catch((error: unknown) => {
    // An agent of the release before knows root alone.
    if (error instanceof ProblemError && error.problem.code === "not-found") return undefined;
    throw error;
  });
  if (self === undefined || self.role === "operator") return;
  for (const spec of specs)
    // Sealing judges a spec as a declaration does, and changes nothing. Other faults are told where root hears of them.
    await client.sealed(spec).catch((error: unknown) => {
      if (!(error instanceof ProblemError) || error.problem.code === "forbidden") throw error;
    });
}
