/** Determines from the deployments whether a release has succeeded, has failed or is still rolling out. */
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { runFailure } from "../../client/waiting/job-progress.ts";
import { poll, type WaitOptions } from "../../client/waiting/wait.ts";
import { hasOnlyOldSurplus, pastFailure, waitFailure } from "../../client/waiting/write-progress.ts";
import { formatStatus } from "../../format/deployment-status.ts";
import type { ReleaseOutcome } from "../../model/deployment/release.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { awaitsUpdate, problemsOf } from "../../model/problems/diagnosis.ts";
import { hasCode, ignoreNotFound } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { Key } from "../declared.ts";
import { hasFailed } from "../deployments/sequence.ts";
import type { StoredRelease } from "./stored.ts";
import type { DeploymentProblem } from "../../model/problems/deployment-problem.ts";
import { formatName } from "../../format/volume-names.ts";
import { findAllowance, type Allowance } from "../../client/waiting/allowance.ts";
import { PollHistory } from "../../client/waiting/poll-history.ts";
import { crashLoopRestarts } from "../../model/deployment/crash-loop.ts";
import { formatTrial, runsCurrentVersion, versionWorks } from "../../client/waiting/working.ts";

/** A problem may be derived from stale state, so it must last this long to end a wait. */
const confirmMs = 1_000;

/** In a release of these ages, missing replicas and crashes no longer count as its fault. */
const [outageAgeMs, crashAgeMs] = [15 * 60_000, 24 * 3_600_000];

export interface ExpectedVersion extends Key {
  /** Undefined if the write's response was not recorded. The current version then counts. */
  readonly templateHash?: string | undefined;
  /** The version only has to be ready, because it has run before or is about to be replaced. */
  readonly skipsWatch?: boolean;
  /** The release is undone if it fails, so the leader must also have ended the rollout. */
  readonly isAtomic?: boolean | undefined;
  /** The next release is about to begin. A version that has run counts, whatever happened to it afterwards. */
  readonly isFinal?: boolean;
  /** The job is deleted after its success. */
  readonly expires?: boolean | undefined;
}

interface Progress {
  readonly outcome: ReleaseOutcome;
  readonly cause?: string;
  /** The error that ends a wait. A rollout in progress has one if it is stuck, as for lack of capacity. */
  readonly failure?: Error | undefined;
  /** Names a new version that cannot start. The rollout continues if its image appears. */
  readonly startFailure?: string | undefined;
  readonly state?: string;
  readonly allowance?: Allowance | undefined;
  /** The release would have succeeded, but replaced replicas are still stopping. */
  readonly onlyOldRemain?: boolean;
}

export function expectedVersions(namespace: string, release: StoredRelease): readonly ExpectedVersion[] {
  const { isAtomic, undoTo } = release;
  const skipsWatch = undoTo !== undefined;
  return release.deployments.flatMap(({ name, templateHash, isPruned, expires }) =>
    isPruned === true ? [] : { namespace, name, templateHash, skipsWatch, isAtomic, expires },
  );
}

/** Returns undefined only if the deployment certainly does not exist, or is being deleted. */
export async function activeView(client: MusterClient, key: Key): Promise<DeploymentView | undefined> {
  const view = await client.inspect(key).catch(ignoreNotFound);
  return view?.status === "active" ? view : undefined;
}

/** With `polls`, a rollout in progress also has its allowance. */
export async function readProgress(
  client: MusterClient,
  versions: readonly ExpectedVersion[],
  ageMs = 0,
  polls?: PollHistory,
): Promise<Progress> {
  const all = await Promise.all(
    versions.map((one) =>
      activeView(client, one).then(
        async (view): Promise<Progress> => {
          if (view !== undefined) polls?.observe(view);
          const progress = progressOf(one, view, ageMs);
          return view === undefined || polls === undefined || progress.outcome !== "in-progress"
            ? progress
            : { ...progress, allowance: await findAllowance(client, view, polls) };
        },
        (error: unknown): Progress => {
          if (ageMs < outageAgeMs || !hasCode(error, "no-steward", "no-quorum")) throw error;
          return { outcome: "succeeded" };
        },
      ),
    ),
  );
  const pending = all.filter(({ outcome, onlyOldRemain }) => outcome !== "succeeded" && !onlyOldRemain);
  return (
    all.find(({ outcome }) => outcome === "failed") ??
    all.find(({ startFailure }) => startFailure !== undefined) ??
    all.find(({ failure }) => failure !== undefined) ??
    pending.find(({ allowance }) => allowance?.step === "stop") ??
    pending.find(({ allowance }) => allowance !== undefined) ??
    pending[0] ??
    all.find(({ outcome }) => outcome !== "succeeded") ?? { outcome: "succeeded" }
  );
}

/** Resolves once all versions have passed their trial. Rejects as soon as one of them fails. */
export async function waitForVersions(
  client: MusterClient,
  versions: readonly ExpectedVersion[],
  options: WaitOptions,
  polls = new PollHistory(),
): Promise<void> {
  let failingSinceMs: number | undefined;
  const subject = { name: "the release", lacks: "is not complete", next: "muster ps shows each deployment" };
  await poll(subject, options, async () => {
    const {
      outcome,
      failure,
      state = "",
      allowance,
      onlyOldRemain,
    } = await readProgress(client, versions, 0, polls);
    failingSinceMs = failure && (failingSinceMs ?? performance.now());
    if (outcome === "failed" || performance.now() - (failingSinceMs ?? Infinity) >= confirmMs) throw failure;
    return {
      done: outcome === "succeeded" || undefined,
      doneAtTimeout: onlyOldRemain || undefined,
      state,
      allowance,
    };
  });
}

function progressOf(expected: ExpectedVersion, view: DeploymentView | undefined, ageMs: number): Progress {
  const message = `${deploymentName(expected)} was changed or deleted by another request`;
  const replaced: Progress = {
    outcome: "replaced",
    failure: new CommandFailure({ code: "conflict", message }),
  };
  const { isFinal = false } = expected;
  if (view === undefined) return expected.expires === true || isFinal ? { outcome: "succeeded" } : replaced;
  const { name, spec, rollout, job, replicas } = view;
  const { templateHash = rollout?.failure?.templateHash ?? view.templateHash } = expected;
  const problems = problemsOf(view, { nowMs: Date.now() }).filter(
    (one) => one.kind !== "version-failed" || one.templateHash === templateHash,
  );
  const failed = (failure: Error): Progress => ({ outcome: "failed", cause: `${name} failed`, failure });
  const waiting: Progress = {
    outcome: "in-progress",
    state: `${formatName(name)}: ${formatStatus(view, problems)}`,
  };
  if ((view.freshness.source !== "steward" && ageMs < outageAgeMs) || view.heldUpdate !== undefined)
    return waiting;
  const rollback =
    problems.find(({ kind }) => kind === "version-failed") ?? pastFailure(view, { templateHash });
  if (rollback !== undefined) return failed(waitFailure(view, rollback));
  const hasRun = rollout?.former.some((one) => one.templateHash === templateHash && one.outcome === "ran");
  if (baseHash(templateHash) !== baseHash(view.templateHash))
    return isFinal && hasRun ? { outcome: "succeeded" } : replaced;
  if (job?.last !== undefined && !isScheduledJob(spec) && hasFailed(view))
    return failed(runFailure(view, job.last));
  const isFirst = rollout?.former.some(({ outcome }) => outcome === "ran") !== true;
  const isSettled = !isFirst && rollout?.status === "done";
  const isCurrent = (slot: number): boolean =>
    replicas.some((one) => one.replica === slot && one.phase === "backoff" && !awaitsUpdate(view, one));
  const crash = problems.find((one) =>
    one.kind === "backoff"
      ? isFirst && one.restarts >= crashLoopRestarts && isCurrent(one.replica)
      : one.kind === "failed" && one.needs === "person",
  );
  if (crash !== undefined && !isSettled && ageMs < crashAgeMs) return failed(waitFailure(view, crash));
  const isOver = isFinal && (!isFirst || view.running > 0);
  if ((isOver || ageMs >= outageAgeMs) && job === undefined && (rollout?.status ?? "done") === "done")
    return { outcome: "succeeded" };
  const stuck = problems.find(({ kind, needs }) => needs === "person" || kind === "missing");
  if (stuck !== undefined && !(expected.skipsWatch === true && isStopped(spec)))
    return {
      ...waiting,
      failure: waitFailure(view, stuck),
      startFailure: isSettled ? undefined : startFailureOf(name, stuck),
    };
  const live = replicas.filter(({ phase }) => !["completed", "broken", "stopped"].includes(phase));
  const isMixed = !isScheduledJob(spec) && live.length > view.desired;
  if (!runsCurrentVersion(view)) return waiting;
  const isWatched = rollout?.status === "under-way" && job === undefined && view.running > 0;
  if (expected.skipsWatch !== true && (!versionWorks(view) || (isWatched && expected.isAtomic === true)))
    return { ...waiting, state: `${formatName(name)}: ${formatTrial(view) ?? "watching the new replicas"}` };
  return isMixed ? { ...waiting, onlyOldRemain: hasOnlyOldSurplus(view) } : { outcome: "succeeded" };
}

function startFailureOf(name: string, { kind }: DeploymentProblem): string | undefined {
  if (kind === "no-image") return `${name} cannot get its image`;
  return kind === "cannot-start" ? `${name} cannot start` : undefined;
}
