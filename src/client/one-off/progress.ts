/**
 * Determines the progress and the exit code of a one-off run (`muster run --rm`) from the state of its
 * deployment.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { problemsOf } from "../../model/problems/diagnosis.ts";
import type { ReplicaView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";
import { formatSymptom } from "../../format/deployment-status.ts";
import type { DeploymentProblem } from "../../model/problems/deployment-problem.ts";

/** Problems that fail a one-off immediately. An ordinary deployment would wait for them to clear. */
const fatalProblems: ReadonlySet<DeploymentProblem["kind"]> = new Set([
  "cannot-start",
  "backoff",
  "no-place",
  "no-image",
  "data-away",
  "data-refused",
  "circle",
]);

export interface Progress {
  readonly replica: ReplicaView | undefined;
  /** Human-readable description of the progress. */
  readonly state: string;
}

/**
 * Returns the progress of a one-off run. Throws if the run cannot start, or if its node is lost.
 */
export async function progressOf(
  client: MusterClient,
  key: DeploymentKey,
  { hasBegun }: { readonly hasBegun: boolean },
): Promise<Progress> {
  const view = await client.inspect(key);
  const name = deploymentName(key);
  const [replica] = view.replicas;
  if (replica?.phase === "completed") return { replica, state: "ended" };
  if (view.status !== "active")
    throw new ProblemError({
      code: "conflict",
      message: `the one-off run ${name} was deleted before it finished`,
    });
  // Only the leader knows whether a silent node still has time to return.
  const isLost =
    replica?.phase === "broken" && view.freshness.source === "steward" && view.wait === undefined;
  if (isLost && (hasBegun || replica.containers.length > 0))
    throw new ProblemError({
      code: "conflict",
      message: `${replica.nodeName} was lost while it ran ${name}: the command may have run partially, and will not be restarted`,
      next: "check what the command has done before you run it again",
    });
  const problems = problemsOf(view, { nowMs: Date.now() });
  const fatalProblem = problems.find(
    ({ kind }) => fatalProblems.has(kind) || (kind === "awaits" && view.awaitsInVain === true),
  );
  if (fatalProblem !== undefined)
    throw new ProblemError({
      code: "unplaceable",
      message: `${name} could not be started: ${formatSymptom(fatalProblem)}`,
    });
  return { replica, state: problems.map((one) => formatSymptom(one)).join("; ") };
}

/** Returns the replica's exit code. Throws if the exit was not observed. */
export function exitCodeOf(
  key: DeploymentKey,
  { exitCode, message = "ended with an unknown exit code" }: ReplicaView,
): number {
  if (exitCode !== undefined) return exitCode;
  throw new ProblemError({
    code: "unreachable",
    message: `${deploymentName(key)}: ${message}; the command may have run partially, and will not be restarted`,
  });
}
