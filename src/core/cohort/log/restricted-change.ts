/**
 * Permission checks for changes by users who are not operators (model/permissions/confinement.ts). The checks run when
 * the entry is applied, so no other change can come between check and use.
 */
import {
  declarationProblem,
  machineProblem,
  privilegeProblem,
  specProblem,
} from "../../../model/permissions/confinement.ts";
import { machineAccessOf } from "../../../model/permissions/machine-access.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { UserChange } from "./commands.ts";
import type { Draft } from "./draft.ts";
import { isOccupying } from "../state.ts";
import { formerVersion } from "../versions/apply-rollout.ts";
import { lastThatRan, type FormerVersion } from "../versions/versions.ts";
import { waitingUpdate } from "../versions/held-update.ts";
import { firstUpdatedSlot } from "../../../model/deployment/update-policy.ts";

export function restrictedChangeProblem(draft: Draft, change: UserChange): Problem | undefined {
  const { spec } = draft;
  const problem =
    specProblem(spec) ?? specProblem(waitingUpdate(draft)?.spec ?? spec) ?? lingeringProblem(draft);
  if (problem !== undefined) return problem;
  if (change.kind === "declare") return declarationProblem(change, change.spec, spec);
  // This undo only drops the held update and restores no earlier version.
  if (change.kind === "undo" && change.to === undefined && waitingUpdate(draft) !== undefined)
    return undefined;
  const former = change.kind === "undo" ? formerVersion(draft, change.to) : undefined;
  if (former?.ok !== true) return undefined;
  const { template } = former.value;
  return versionProblem(draft, former.value) ?? privilegeProblem({ ...spec, template }, spec);
}

/**
 * Prevents an automatic rollback to a version that `undo` would refuse. Otherwise a user with the editor role
 * could reach that version by making an update fail.
 */
export function restrictFallback(draft: Draft): void {
  const { rollout, spec } = draft;
  const isBarred = (one: FormerVersion | undefined): boolean =>
    one?.outcome === "ran" &&
    (versionProblem(draft, one) ?? privilegeProblem({ ...spec, template: one.template }, spec)) !== undefined;
  if (rollout === undefined || rollout === draft.base.rollout || !isBarred(lastThatRan(rollout))) return;
  const former = rollout.former.map((one): FormerVersion =>
    isBarred(one) ? { ...one, outcome: "replaced" } : one,
  );
  draft.rollout = { ...rollout, former };
}

/**
 * Refuses the change if an earlier version with access to the host still has replicas, because those replicas
 * share volumes with their successors.
 */
function lingeringProblem(draft: Draft): Problem | undefined {
  const held = [...draft.promises.values()].filter(isOccupying);
  const hashes = new Set(held.map(({ templateHash }) => baseHash(templateHash)));
  // A kept version may have left the version history, or have no replica at the moment.
  const kept = firstUpdatedSlot(draft.spec.update) > 0 ? [...draft.base.templates.values()] : [];
  const access = kept.flatMap((template) => machineAccessOf(template));
  if (access.length > 0) return machineProblem(`an earlier version of ${deploymentName(draft.spec)}`, access);
  return draft.rollout?.former
    .filter(({ templateHash }) => hashes.has(baseHash(templateHash)))
    .map((one) => versionProblem(draft, one))
    .find((problem) => problem !== undefined);
}

function versionProblem({ spec }: Draft, { version, template }: FormerVersion): Problem | undefined {
  return machineProblem(`version ${version} of ${deploymentName(spec)}`, machineAccessOf(template));
}
