/** A valid Compose service may not be applied while it would get the wrong data (see `Composed.blocked`). */
import { manifestProblem } from "../../manifest/manifest.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { manualCommand } from "../../model/problems/advice-text.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Declared } from "../declared.ts";

/** Throws ProblemError if one of the specs is blocked. */
export function refuseBlocked(
  specs: readonly DeploymentSpec[],
  { composed, blocked = composed?.blocked }: Declared,
): void {
  const faults = new Set(specs.flatMap((spec) => blocked?.get(deploymentName(spec)) ?? []));
  const next = `${manualCommand("reference/project-folders")} explains where a project's data is kept`;
  if (faults.size > 0) throw new ProblemError(manifestProblem([...faults], next));
}
