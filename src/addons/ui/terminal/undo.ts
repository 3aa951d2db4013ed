/** The confirmation prompt of a rollback. */
import { formatAge } from "../../../format/duration.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import { versionContents } from "../../../model/deployment/template.ts";
import { hasFailed } from "../../../model/jobs/job-problems.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { DeploymentView, FormerVersionView } from "../../../model/views.ts";
import { bad, bold, dim, span, type Line } from "./line.ts";
import type { Target, Undo } from "./state.ts";

/** Returns the prompt, with the last working version selected, or the reason why there is nothing to undo. */
export function undoOf(
  { key, label }: Target,
  view: DeploymentView,
  revertWarning: string | undefined,
): Outcome<Undo, string> {
  const { rollout, heldUpdate } = view;
  if (rollout === undefined) return refused(`No node of ${label} reports its versions.`);
  const target = heldUpdate === undefined ? rollout.former.findLast((one) => hasWorked(one, view)) : rollout;
  return target === undefined
    ? refused(`${label} has no earlier version that worked, so there is nothing to undo.`)
    : ok({ kind: "undo", key, label, view, to: target.version, revertWarning });
}

/** A job's rollout never completes, so a job's version is judged by its latest run among the recent ones. */
function hasWorked({ outcome, templateHash }: FormerVersionView, { job }: DeploymentView): boolean {
  if (job === undefined) return outcome === "ran";
  const run = (job.recent ?? [job.last]).find((one) => one?.templateHash === templateHash);
  return outcome !== "failed" && (run === undefined || !hasFailed(run));
}

function versionsOf({ rollout, heldUpdate }: DeploymentView): readonly number[] {
  if (rollout === undefined) return [];
  const all = [...rollout.former, ...(heldUpdate === undefined ? [] : [rollout])];
  return all.map(({ version }) => version).toSorted((a, b) => a - b);
}

/** Selects the next older (-1) or newer (1) version, if there is one. */
export function withOtherVersion(undo: Undo, by: number): Undo {
  const versions = versionsOf(undo.view);
  return { ...undo, to: versions[versions.indexOf(undo.to) + by] ?? undo.to };
}

/** Returns the prompt's paragraphs: both versions, the warning about GitOps or Helm, and the question. */
export function undoQuestion(
  { label, view, to, undone, revertWarning }: Undo,
  nowMs: number,
): readonly Line[] {
  const { rollout, heldUpdate, spec } = view;
  const former = rollout?.former.find(({ version }) => version === to);
  const question =
    former === undefined ? `Cancel the waiting update of ${label}?` : `Roll ${label} back to version ${to}?`;
  return [
    [span(`current version ${rollout?.version}: ${versionContents(spec.template)}`)],
    ...(heldUpdate === undefined ? [] : [[span(`waiting update, to be cancelled: ${heldUpdate.images}`)]]),
    ...(former === undefined ? [] : [formerLine(former, view, nowMs)]),
    ...(to === undone ? [[bad(`! version ${to} was undone by the last rollback`)]] : []),
    ...(revertWarning === undefined ? [] : [[bad(`! ${revertWarning}`)]]),
    [bold(question), dim(versionsOf(view).length > 1 ? " (← and → select a version)" : ""), span(" y/n")],
  ];
}

function formerLine(former: FormerVersionView, view: DeploymentView, nowMs: number): Line {
  const { version, templateHash, images, contents = images, declaredMs } = former;
  // A rollback restores old secrets and configs only if nothing else differs.
  const restored = baseHash(templateHash) === baseHash(view.templateHash) ? contents : images;
  return [
    span(`earlier version ${version}: ${restored}, declared ${formatAge(nowMs - declaredMs)} ago`),
    bad(hasWorked(former, view) ? "" : "; failed or did not finish"),
  ];
}
