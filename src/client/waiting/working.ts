/** Reads from a deployment's view whether its replicas work. The leader decides that, and no wait has a rule of its own. */
import { isReadyOrDone } from "../../model/cohort/promise.ts";
import { counted } from "../../format/counting.ts";
import { closedPortsWarning } from "../../model/deployment/closed-ports.ts";
import { isFullyProbed } from "../../model/deployment/trial.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { isScheduledJob, workloadOf } from "../../model/deployment/workload.ts";
import { awaitsUpdate } from "../../model/problems/diagnosis.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";

/** Returns whether the replica has succeeded, or is ready and has passed its trial. */
export function isWorking(replica: ReplicaView): boolean {
  return isReadyOrDone(replica) && !isOnTrial(replica);
}

export function isOnTrial({ ready, trialLeftMs = 0 }: ReplicaView): boolean {
  return ready && trialLeftMs > 0;
}

/** Returns whether the desired replicas are ready in the current version, or a job's run has succeeded. */
export function runsCurrentVersion(view: DeploymentView): boolean {
  const { spec, job, templateHash } = view;
  if (view.heldUpdate !== undefined) return false;
  if (isStopped(spec) || isScheduledJob(spec) || job?.isPaused) return true;
  if (workloadOf(spec).kind === "job")
    return job?.last?.templateHash === templateHash && job.last.result === "ok";
  const current = view.replicas.filter((one) => isReadyOrDone(one) && !awaitsUpdate(view, one));
  return view.awaits === undefined && current.length >= view.desired;
}

/** Returns whether the current version runs, and the leader reports that its trial is over. */
export function versionWorks(view: DeploymentView): boolean {
  if (!runsCurrentVersion(view)) return false;
  if (view.job !== undefined || view.desired === 0) return true;
  // A leader of the previous release reports only the end of the whole rollout.
  const isUnderWay = view.rollout?.status === "under-way";
  const isTried = (one: ReplicaView): boolean =>
    !one.ready || one.templateHash !== view.templateHash || (one.trialLeftMs ?? Number(isUnderWay)) === 0;
  return view.freshness.source === "steward" && view.replicas.every(isTried);
}

/** Describes what keeps the version from passing: its requests, the longest trial, or a closed port. */
export function formatTrial({ replicas, spec, rollout, awaitsTraffic }: DeploymentView): string | undefined {
  if (awaitsTraffic === true) return "waiting for enough requests to compare both versions";
  const trials = replicas.filter(isOnTrial);
  if (trials.length === 0)
    return rollout?.status === "under-way" ? closedPortsWarning({ replicas }) : undefined;
  const seconds = Math.ceil(Math.max(...trials.map(({ trialLeftMs = 0 }) => trialLeftMs)) / 1_000);
  const reason = spec.update?.watchMs !== undefined || isFullyProbed(spec) ? "" : "without a probe, ";
  return `${reason}${counted(trials.length, "replica")} must keep running for ${seconds} s more`;
}
