/** The rules for spec changes that add, remove or resize replicated volumes. */
import { exactBytes } from "../../../format/bytes.ts";
import { withFormerTemplate } from "../../../model/deployment/sleep-conflicts.ts";
import { deploymentName, type DeploymentSpec, type ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { Draft } from "../log/draft.ts";
import { isOccupying } from "../state.ts";
import type { Rollout } from "../versions/versions.ts";
import { copiesConflict, resizeProblem } from "../../../model/storage/copies-conflicts.ts";
import { failoverConflict } from "../../../model/storage/fast-failover.ts";
import { csiConflict } from "../../../model/storage/csi-conflicts.ts";
import { heldVolumesOf, guestConflict } from "../../../model/storage/guest.ts";
import { allVolumeMountsOf, keepsData, keepsOwnData } from "../../../model/deployment/template.ts";
import { withCurrentSets } from "../../../model/storage/config-set.ts";
import { machineAccessOf } from "../../../model/permissions/machine-access.ts";
import { dataBindsOf } from "../../../model/storage/replica-data.ts";
import { withoutOrder } from "../../../model/deployment/stop-first.ts";

/** A rollback would otherwise give a holder a user's template, which listings and quotas leave out. */
export function holderChangeProblem({ spec }: Draft, declared: DeploymentSpec): Problem | undefined {
  if ((spec.holder === undefined) === (declared.holder === undefined)) return undefined;
  return {
    code: "conflict",
    message: `a deployment and a replicated volume cannot both have the name "${spec.name}"`,
    next: "rename the deployment or the volume",
  };
}

export function shrinkProblem({ spec, copies }: Draft, declared: DeploymentSpec): Problem | undefined {
  return resizeProblem(spec, declared, [...copies.values()], exactBytes);
}

/**
 * Binds each occupied slot to its node when `copies` is added. The old replica may have no lease, so only
 * that node can tell that it has stopped.
 */
export function bindSlots(draft: Draft, declared: DeploymentSpec): void {
  if (draft.spec.template.copies !== undefined || declared.template.copies === undefined) return;
  const occupied = [...draft.promises.values()].filter(isOccupying);
  draft.homes = new Map([...occupied.map(({ replica, node }) => [replica, node] as const), ...draft.homes]);
}

/** Frees the slots of a deployment whose shared volumes become replicated, because their data will move. */
export function unbindSlots(draft: Draft, declared: DeploymentSpec): void {
  const { template } = draft.spec;
  if (heldVolumesOf(declared.template).length > 0 && keepsData(template) && !keepsOwnData(template))
    draft.homes = new Map();
}

/** Returns whether a replica from before `copies` was added may still run without a lease. */
export function hasUnleasedReplica({ rollout, promises, base }: Draft): boolean {
  return (
    rollout?.aroundCopies?.wasAvailable === true &&
    promises
      .values()
      .some((one) => isOccupying(one) && base.templates.get(one.templateHash)?.copies === undefined)
  );
}

/** Returns what a later rollback needs to know about the spec that `declared` replaces. */
export function aroundCopies({ spec, rollout }: Draft, declared: DeploymentSpec): Rollout["aroundCopies"] {
  if (spec.template.copies === declared.template.copies) return rollout?.aroundCopies;
  const { storageBytes, syncEveryMs, verifyEveryMs, failover } = spec;
  return spec.guarantee === undefined
    ? { wasAvailable: true }
    : omitUndefined({ storageBytes, syncEveryMs, verifyEveryMs, failover });
}

type Versions = Pick<Draft, "spec"> & { readonly rollout?: Rollout | undefined };

/** Returns the spec after a rollback to `template`, with the settings that go with its volumes. */
export function rolledBack(
  draft: Versions,
  template: ReplicaTemplate,
  { resetsOrder, tiesBinds }: { readonly resetsOrder?: true; readonly tiesBinds?: true } = {},
): DeploymentSpec {
  const current = draft.spec.template;
  // An editor may have written the values of a version without host access.
  const gainsAccess = machineAccessOf(template).length > 0 && machineAccessOf(current).length === 0;
  const restored = withSettingsOf(draft, gainsAccess ? template : withCurrentSets(template, current));
  // `start-first` vouches only for the volumes that it was declared with.
  const gainsVolume = writtenVolumesOf(template).some((one) => !writtenVolumesOf(current).includes(one));
  const gainsBind = dataBindsOf(template).some(
    (one) => !dataBindsOf(current).some(({ source }) => source === one.source),
  );
  const spec = (resetsOrder && gainsVolume) || (tiesBinds && gainsBind) ? withoutOrder(restored) : restored;
  const { failover: _failover, ...withLease } = spec;
  return failoverConflict(spec) === undefined ? spec : withLease;
}

function writtenVolumesOf(template: ReplicaTemplate): readonly string[] {
  return allVolumeMountsOf(template).flatMap(({ volume, readOnly }) => (readOnly ? [] : volume));
}

function withSettingsOf({ spec, rollout }: Versions, template: ReplicaTemplate): DeploymentSpec {
  if (spec.template.copies === template.copies) return withFormerTemplate(spec, template);
  const {
    guarantee: _guarantee,
    storageBytes: _storageBytes,
    syncEveryMs: _syncEveryMs,
    verifyEveryMs: _verifyEveryMs,
    failover: _failover,
    ...rest
  } = spec;
  const { wasAvailable, ...settings } = rollout?.aroundCopies ?? {};
  const isExclusive = template.copies !== undefined || wasAvailable !== true;
  return withFormerTemplate(isExclusive ? { ...rest, guarantee: "exclusive", ...settings } : rest, template);
}

/** Refuses a replica count or a rollback that would give the deployment a spec that `apply` refuses. */
export function conflictProblem(spec: DeploymentSpec): Problem | undefined {
  const mount =
    csiConflict(spec) ?? (heldVolumesOf(spec.template).length > 0 ? guestConflict(spec) : undefined);
  if (mount !== undefined) return { code: "invalid-request", message: `${deploymentName(spec)}: ${mount}` };
  const conflict = copiesConflict(spec);
  return conflict === undefined
    ? undefined
    : { code: "invalid-request", message: `${deploymentName(spec)}: copies ${conflict}` };
}
