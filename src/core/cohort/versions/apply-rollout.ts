/** Applies rollout entries (settle, pause, resume, fail and roll back) to the replicated state. */
import { causeText, adviceCause } from "../../../model/causes/cause.ts";
import { isCause } from "../../../model/causes/parse.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { Advised } from "../../../model/problems/advice.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName, type ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { versionContents } from "../../../model/deployment/template.ts";
import { fallbackOf } from "../cohort-record.ts";
import type { LeaderChange } from "../log/commands.ts";
import { isAvailableIn, note, slotsWithout, type Draft } from "../log/draft.ts";
import { changeSpec, firstRollout } from "../log/spec-change.ts";
import { isServing, type CohortState } from "../state.ts";
import { hasFailed } from "../../../model/jobs/job-problems.ts";
import { runOfTemplate } from "../jobs/progress.ts";
import { lastThatRan, mayFail, type FormerVersion } from "./versions.ts";
import { withFormerRoutes } from "./port-routes.ts";
import { templateToReturnTo } from "./embedded-configs.ts";
import { rolledBack, conflictProblem } from "../storage/spec-rules.ts";

type Change<Kind extends LeaderChange["kind"]> = Extract<LeaderChange, { readonly kind: Kind }>;
type Versions = Pick<CohortState, "spec" | "rollout" | "job">;

/** Rolls a failed version back to the last one that ran, unless `onFailure` or `protectsData` says otherwise. */
export function applyFailed(
  draft: Draft,
  { templateHash, cause, protectsData, ...flags }: Change<"failed">,
): void {
  const { rollout, spec } = draft;
  const back = lastThatRan(rollout);
  if (draft.status !== "active" || templateHash !== draft.templateHash) return;
  if (rollout === undefined || back === undefined || !mayFail(rollout)) return;
  const failure = { version: rollout.version, templateHash, cause };
  const failed = formatVersion({ ...rollout, template: spec.template });
  if (protectsData === true || spec.update?.onFailure === "wait") {
    // Replicas whose requests fail are ready, so only a pause stops their update.
    const isPaused = isCause(cause, "requests-failed");
    draft.rollout = { ...rollout, failure, ...(isPaused && { isPaused }) };
    const code = protectsData === true ? "version-kept" : isPaused ? "version-paused" : "version-retried";
    note(draft, { kind: "failed", cause: causeText(code, { version: failed, cause }) });
    return;
  }
  if (spec.update?.onFailure === "pause" || conflictProblem(rolledBack(draft, back.template)) !== undefined) {
    draft.rollout = { ...rollout, isPaused: true, failure };
    note(draft, { kind: "failed", cause: causeText("version-paused", { version: failed, cause }) });
    return;
  }
  const template = templateToReturnTo(draft, back, causeText("config-failed", { cause }));
  const restored = withFormerRoutes(draft, rolledBack(draft, template, flags), back);
  changeSpec(draft, restored, back.templateHash, { failure });
  note(draft, {
    kind: "failed",
    cause: causeText("version-rolled-back", { version: failed, former: formatVersion(back), cause }),
  });
}

/** Completes the rollout: the desired version has run for a while in all scheduled replicas. */
export function applySettled(draft: Draft, { templateHash }: Change<"settled">): void {
  if (draft.rollout?.isUnderWay !== true || templateHash !== draft.templateHash) return;
  const { spec } = draft;
  const { isRecovered: _isRecovered, ...rollout } = draft.rollout;
  // Republish the cohort record without its fallback version.
  if (fallbackOf(draft) !== undefined) draft.charterVersion += 1;
  const { failure, ...rest } = rollout;
  // Only an effective `onFailure: wait` lets a failed version continue without a pause.
  const hasRecovered = failure?.templateHash === templateHash && rollout.isPaused !== true;
  draft.rollout = { ...(hasRecovered ? rest : rollout), isUnderWay: false };
  note(draft, {
    kind: "updated",
    cause: causeText("version-running", { version: formatVersion({ ...rollout, template: spec.template }) }),
  });
}

/**
 * Marks a rolled-back failure as resolved when the user applies the version that the rollback restored,
 * because the manifest then matches the running version. `rollout.failure` is kept to prevent a rollback
 * loop.
 */
export function endFailure(draft: Draft): void {
  const { rollout, templateHash } = draft;
  if (rollout?.failure !== undefined && rollout.failure.templateHash !== templateHash)
    draft.rollout = { ...rollout, failure: { ...rollout.failure, isOver: true } };
}

/**
 * Returns a warning for the API response if a paused rollout keeps the requested change from taking effect.
 */
export function pauseNote(state: CohortState | undefined): Advised | undefined {
  if (state?.rollout?.isPaused !== true || !state.rollout.isUnderWay) return undefined;
  const deployment = deploymentName(state.spec);
  return advise`updates are paused: run ${{ kind: "resume", deployment }} to continue`;
}

/** Pauses the rollout, and returns whether anything changed. */
export function pause(draft: Draft): boolean {
  const rollout = draft.rollout ?? firstRollout(draft);
  if (rollout.isPaused === true) return false;
  draft.rollout = { ...rollout, isPaused: true };
  // Cancel replacements whose successor has not been scheduled yet.
  const held = new Set([...draft.promises.values()].filter(isServing).map(({ replica }) => replica));
  const isOutdated = (slot: number): boolean =>
    [...draft.promises.values()].some(
      (one) => one.replica === slot && isServing(one) && one.templateHash !== draft.templateHash,
    );
  draft.replacements = new Map(
    [...draft.replacements].filter(([slot, successor]) => held.has(successor) || !isOutdated(slot)),
  );
  draft.emptyOtherwise = Math.min(draft.emptyOtherwise, slotsWithout(draft, isServing));
  note(draft, { kind: "paused", cause: causeText("paused") });
  return true;
}

/**
 * Resumes the rollout. If a failure paused the rollout, the failed version's replicas that are not running
 * are replaced for another try.
 */
export function resume(draft: Draft): boolean {
  const { rollout, templateHash } = draft;
  if (rollout?.isPaused !== true) return false;
  const { isPaused: _paused, failure, ...rest } = rollout;
  const isOwn = failure?.templateHash === templateHash;
  draft.rollout = failure === undefined || isOwn ? rest : { ...rest, failure };
  note(draft, { kind: "resumed", cause: causeText("resumed") });
  if (!isOwn) return true;
  for (const promise of draft.promises.values()) {
    if (!isServing(promise) || promise.templateHash !== templateHash || isAvailableIn(draft, promise))
      continue;
    draft.promises.set(promise.id, { ...promise, stage: "releasing", sinceMs: draft.atMs });
    note(draft, { kind: "releasing", cause: causeText("retried") }, promise);
  }
  return true;
}

/**
 * Returns the last version that worked. A job's rollout never completes, so a job's version counts as working
 * unless the version or its latest run failed. A version without a run (never due, or dropped from the run
 * history) also counts as working.
 */
function lastGood({ rollout, job }: Versions): FormerVersion | undefined {
  if (job === undefined) return lastThatRan(rollout);
  return rollout?.former.findLast(({ templateHash, outcome }) => {
    const run = runOfTemplate(job, templateHash);
    return outcome !== "failed" && (run === undefined || !hasFailed(run));
  });
}

/** Returns the target of a manual rollback: version `to`, or else the last one that ran. */
export function formerVersion(draft: Versions, to: number | undefined): Outcome<FormerVersion, Problem> {
  const { rollout, spec } = draft;
  const found = to === undefined ? lastGood(draft) : rollout?.former.find(({ version }) => version === to);
  if (found !== undefined) return ok(found);
  const name = deploymentName(spec);
  return refused({
    code: "not-found",
    message:
      to === undefined ? causeText("no-earlier-version", { name }) : `${name} has no earlier version ${to}`,
    ...adviceCause("list-versions", advise`${{ kind: "list-versions", deployment: name }}`),
  });
}

export function formatVersion({
  version,
  template,
}: {
  readonly version: number;
  readonly template: ReplicaTemplate;
}): string {
  return `${version} (${versionContents(template)})`;
}
