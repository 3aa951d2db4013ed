/**
 * The add-on's problems, for `muster ps`, the metrics and notify. Viewers and webhooks get these texts, so they quote neither
 * git nor the repository's files.
 */
import type { ProgramProblem } from "../../client/problem-reporter.ts";
import { deploymentName } from "../../model/spec.ts";
import type { Instance } from "../shipped.ts";
import type { Status } from "./status.ts";

/** Pruning waits for the commit's deployments, which is no problem for so long. */
const pruneWaitMs = 5 * 60_000;

/** `status` is undefined after a round that could not use the store. */
export function problemsOf(
  self: Instance,
  status: Status | undefined,
  nowMs: number,
): readonly ProgramProblem[] {
  const next = `muster gitops ${deploymentName(self)} shows the cause`;
  if (status === undefined)
    return [{ id: "store", message: "nothing is applied: the add-on cannot use its store", next }];
  const { commit, outcome, isOnlyWaiting, pauseVersion, trouble } = status;
  const problems: ProgramProblem[] = [];
  if (pauseVersion !== undefined)
    problems.push({
      id: "paused",
      message: "GitOps is paused",
      next: `muster gitops resume -n ${self.namespace} ends the pause`,
    });
  if (trouble?.isOfFetch === true)
    problems.push({ id: "repository", message: "the repository cannot be fetched", next });
  else if (trouble !== undefined)
    problems.push({ id: "fleet", message: "the deployments cannot be compared or changed", next });
  const isEarly = isOnlyWaiting === true && nowMs - (commit?.seenMs ?? 0) < pruneWaitMs;
  if (commit !== undefined && (outcome === "refused" || (outcome === "partly" && !isEarly))) {
    const result = outcome === "refused" ? "is refused" : "is applied only in part";
    problems.push({ id: "commit", message: `commit ${commit.id.slice(0, 12)} ${result}`, next });
  }
  return problems;
}
