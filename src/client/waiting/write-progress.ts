/** Decides from successive polls of a deployment whether a write has taken effect. */
import type { WriteResponse } from "../../api/writes.ts";
import { hasDynamicReplicaCount } from "../../model/deployment/spec-version.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { formatImages } from "../../model/deployment/template.ts";
import { problemsOf, awaitsUpdate } from "../../model/problems/diagnosis.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { CommandFailure } from "../failures.ts";
import { isJobFulfilled } from "./job-progress.ts";
import { Settling } from "./settling.ts";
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
  readonly #settling: Settling;
  #stuckSinceMs: number | undefined;

  constructor(write: WriteResponse, nowMs: number) {
    this.#write = write;
    this.#settling = new Settling(nowMs);
  }

  /**
   * Evaluates one poll. `state` is a human-readable progress line. Throws if the write will never take
   * effect, because another write superseded it or a problem needs user action.
   */
  check(
    view: DeploymentView,
    nowMs: number,
  ): {
    readonly isDone: boolean;
    readonly state: string;
    readonly againMs?: number;
    readonly isAtWork?: boolean;
  } {
    this.#settling.observe(view, nowMs);
    // Ignore failures of earlier versions.
    const problems = problemsOf(view, { nowMs: Date.now() }).filter(
      (one) => one.kind !== "version-failed" || one.templateHash === this.#write.templateHash,
    );
    const { job } = view;
    const state = job === undefined ? this.#describe(view, problems, nowMs) : formatStatus(view, problems);
    if (!hasSeen(view, this.#write)) return { isDone: false, state };
    // While the write's update is held, the previous version keeps running, and that version's problems do
    // not fail the wait.
    if (view.heldUpdate?.templateHash === this.#write.templateHash)
      return { isDone: false, state: `its update ${formatSchedulingReasons(view.heldUpdate.reasons)}` };
    const failure = problems.find(({ kind }) => kind === "version-failed") ?? pastFailure(view, this.#write);
    if (failure !== undefined) throw waitFailure(view, failure);
    refuseOthers(view, this.#write);
    this.#refuseStuck(view, problems, nowMs);
    if (job !== undefined)
      return { isDone: isJobFulfilled(view, job), state, isAtWork: job.working?.begunMs !== undefined };
    const held = heldBy(view);
    const rests = held.map((replica) => this.#restMs(view, replica, nowMs));
    const isMoving = problems.some(({ kind, needs }) => kind === "misplaced" && needs === "time");
    if (isMoving || held.length !== view.desired || rests.includes(undefined))
      return { isDone: false, state };
    const againMs = Math.max(0, ...rests.map((rest) => rest ?? 0));
    return { isDone: againMs === 0, state, againMs };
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

  /** Returns the time until the replica counts as settled, or undefined if it is outdated or not ready. */
  #restMs(view: DeploymentView, replica: ReplicaView, nowMs: number): number | undefined {
    if (awaitsUpdate(view, replica)) return undefined;
    return replica.phase === "completed" ? 0 : this.#settling.remainingMs(replica, nowMs);
  }

  #describe(view: DeploymentView, problems: readonly DeploymentProblem[], nowMs: number): string {
    const waiting = view.replicas.filter((replica) => {
      const restMs = this.#restMs(view, replica, nowMs);
      return restMs === undefined || (restMs > 0 && this.#settling.restartsOf(replica) > 0);
    });
    const isUpdate = view.replicas.some((one) => awaitsUpdate(view, one));
    const surplus = heldBy(view).length - view.desired;
    const restarts = Math.max(0, ...waiting.map((replica) => this.#settling.restartsOf(replica)));
    const reasons = [
      ...formatBriefProblems(view, problems.filter(addsDetail)).slice(0, 3),
      ...(surplus > 0 && !isUpdate ? [`${surplus} more still to stop`] : []),
      ...(restarts === 0 ? [] : [`restarted ${restarts === 1 ? "once" : `${restarts} times`}`]),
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
