/** Decides from successive polls of a deployment whether a write has taken effect. */
import type { WriteResponse } from "../../api/writes.ts";
import { hasDynamicReplicaCount } from "../../model/deployment/spec-version.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { formatImages } from "../../model/deployment/template.ts";
import { problemsOf, awaitsUpdate, isBeingRemoved } from "../../model/problems/diagnosis.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { CommandFailure } from "../failures.ts";
import { isJobFulfilled } from "./job-progress.ts";
import type { PollHistory } from "./poll-history.ts";
import {
  formatBriefProblems,
  formatWaitFailure,
  formatStatus,
  formatProblem,
} from "../../format/deployment-status.ts";
import { counted } from "../../format/counting.ts";
import { formatSchedulingReasons } from "../../format/event-cause.ts";
import type { DeploymentProblem } from "../../model/problems/deployment-problem.ts";
import { isHolderName } from "../../format/volume-names.ts";
import { isReadyOrDone } from "../../model/cohort/promise.ts";
import { formatTrial, isOnTrial, versionWorks } from "./working.ts";

/**
 * How long a problem must persist before it fails the wait, if the problem is derived from the state of other
 * nodes or deployments. That state may be slightly stale.
 */
const staleGraceMs = 1_000;

function mayBeStale({ kind }: DeploymentProblem): boolean {
  return kind !== "failed" && kind !== "cannot-start" && kind !== "version-failed";
}

export class WriteProgress {
  readonly #write: WriteResponse;
  readonly #polls: PollHistory;
  #stuckSinceMs: number | undefined;

  constructor(write: WriteResponse, polls: PollHistory) {
    this.#write = write;
    this.#polls = polls;
  }

  /**
   * Evaluates one poll. `state` is a human-readable progress line. Throws if the write will never take
   * effect, because another write superseded it or a problem needs user action.
   */
  check(view: DeploymentView): {
    readonly isDone: boolean;
    readonly state: string;
    readonly againMs?: number;
    readonly onlyOldRemain?: boolean;
  } {
    this.#polls.observe(view);
    // Ignore failures of earlier versions.
    const problems = problemsOf(view, { nowMs: Date.now() }).filter(
      (one) => one.kind !== "version-failed" || one.templateHash === this.#write.templateHash,
    );
    const { job } = view;
    const state = job === undefined ? this.#describe(view, problems) : formatStatus(view, problems);
    if (!hasSeen(view, this.#write)) return { isDone: false, state };
    // While the write's update is held, the previous version keeps running, and that version's problems do
    // not fail the wait.
    if (view.heldUpdate?.templateHash === this.#write.templateHash)
      return { isDone: false, state: `its update ${formatSchedulingReasons(view.heldUpdate.reasons)}` };
    const failure = problems.find(({ kind }) => kind === "version-failed") ?? pastFailure(view, this.#write);
    if (failure !== undefined) throw waitFailure(view, failure);
    refuseOthers(view, this.#write);
    this.#refuseStuck(view, problems, performance.now());
    if (job !== undefined) return { isDone: isJobFulfilled(view, job), state };
    const isMoving = problems.some(({ kind, needs }) => kind === "misplaced" && needs === "time");
    const runs = !isMoving && versionWorks(view);
    const rests = view.replicas.filter(isOnTrial).map(({ trialLeftMs = 0 }) => trialLeftMs);
    return {
      isDone: runs && heldBy(view).length === view.desired,
      onlyOldRemain: runs && hasOnlyOldSurplus(view),
      state,
      againMs: Math.min(...rests),
    };
  }

  #refuseStuck(view: DeploymentView, problems: readonly DeploymentProblem[], nowMs: number): void {
    const stuck = problems.find(({ needs }) => needs === "person");
    if (stuck === undefined) {
      this.#stuckSinceMs = undefined;
      return;
    }
    this.#stuckSinceMs ??= nowMs;
    if (!mayBeStale(stuck) || nowMs - this.#stuckSinceMs >= staleGraceMs) throw waitFailure(view, stuck);
  }

  #describe(view: DeploymentView, problems: readonly DeploymentProblem[]): string {
    const waiting = view.replicas.filter(
      (one) =>
        awaitsUpdate(view, one) || !isReadyOrDone(one) || (isOnTrial(one) && this.#polls.restartsOf(one) > 0),
    );
    const isUpdate = view.replicas.some((one) => awaitsUpdate(view, one));
    const surplus = heldBy(view).length - view.desired;
    const restarts = Math.max(0, ...waiting.map((replica) => this.#polls.restartsOf(replica)));
    const reasons = [
      ...formatBriefProblems(view, problems.filter(addsDetail)).slice(0, 3),
      ...(surplus > 0 && !isUpdate ? [`${surplus} more still to stop`] : []),
      ...(restarts === 0 ? [] : [`restarted ${restarts === 1 ? "once" : `${restarts} times`}`]),
      ...[formatTrial(view) ?? []].flat(),
    ];
    const running = view.replicas.length - waiting.length;
    const run = isUpdate ? "up to date" : "running";
    const count = `${running} of ${counted(view.desired, "replica")} ${run}`;
    const mount = running > 0 ? "mounted" : `not mounted${isUpdate ? " again" : ""} yet`;
    return [isHolderName(view.name) && view.desired > 0 ? mount : count, ...reasons].join("; ");
  }
}

/** Returns whether the problem adds information beyond "some replicas are not running yet". */
function addsDetail(problem: DeploymentProblem): boolean {
  if (problem.kind === "starting") return problem.message !== undefined || problem.pulls.length > 0;
  return problem.kind !== "changing" && problem.kind !== "updating";
}

export function waitFailure(view: DeploymentView, problem: DeploymentProblem): CommandFailure {
  const { next } = formatProblem(view, problem);
  return new CommandFailure({ code: "failed", message: formatWaitFailure(view, problem), next });
}

/**
 * Finds a failure of the version that the write declared, after a later version has replaced it as the
 * current one. For example, after an update of both an image and a secret is rolled back, the leader
 * immediately starts a version with only the new secret.
 */
export function pastFailure(
  view: DeploymentView,
  { templateHash }: Pick<WriteResponse, "templateHash">,
): DeploymentProblem | undefined {
  const { rollout } = view;
  const failed = rollout?.former.find((one) => one.templateHash === templateHash && one.outcome === "failed");
  if (rollout === undefined || failed === undefined || view.templateHash === templateHash) return undefined;
  const failure = { version: failed.version, templateHash, cause: failed.cause ?? "" };
  return problemsOf({ ...view, rollout: { ...rollout, failure } }, { nowMs: Date.now() }).find(
    ({ kind }) => kind === "version-failed",
  );
}

/** Returns the replicas that occupy capacity on a node. */
function heldBy({ replicas }: DeploymentView): readonly ReplicaView[] {
  return replicas.filter(({ phase }) => phase !== "broken" && phase !== "stopped");
}

/** Returns whether the only surplus replicas are those that an update has replaced, and that are stopping. */
export function hasOnlyOldSurplus(view: DeploymentView): boolean {
  const others = heldBy(view).filter((one) => !(isBeingRemoved(one) && awaitsUpdate(view, one)));
  return view.desired > 0 && others.length <= view.desired;
}

function hasSeen(view: DeploymentView, write: WriteResponse): boolean {
  // A cohort record has the epoch, but neither the replica count nor the template.
  if (view.freshness.source === "charter") return false;
  if (view.epoch !== write.epoch) return view.epoch > write.epoch;
  return view.freshness.index >= write.index;
}

/** Throws if another write has superseded `write`. An identical later write does not count. */
function refuseOthers(view: DeploymentView, write: WriteResponse): void {
  const { desired, name, namespace, spec, status } = view;
  const isSameTemplate = view.templateHash === write.templateHash;
  // The replica count of jobs, per-node deployments and autoscaled deployments changes by itself, so a
  // different count is no conflict.
  const isSpread =
    workloadOf(spec).kind === "job" || (hasDynamicReplicaCount(spec) && desired * write.desired > 0);
  if (status === "active" && isSameTemplate && (isSpread || desired === write.desired)) return;
  const replicas = desired === 1 ? "1 replica" : `${desired} replicas`;
  const change = isSameTemplate
    ? `it now requests ${replicas}, not ${write.desired}`
    : `it now has another spec, ${replicas} of ${formatImages(spec.template)}`;
  throw new CommandFailure({
    code: "conflict",
    message:
      status === "active"
        ? `${deploymentName(view)} was changed by another request: ${change}`
        : `${deploymentName(view)} is being deleted by another request`,
    next: `muster inspect ${name} -n ${namespace} shows the current spec; run the command again to overwrite it`,
  });
}
