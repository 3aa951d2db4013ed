/**
 * Keeps an editor from using an operator's permissions. An editor can store any object without translating it,
 * and a later writer translates that object with the writer's own permissions.
 */
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { wildcardsOf } from "../../model/ingress/claims.ts";
import { additionsOf } from "../../model/permissions/additions.ts";
import { declarationProblem, specProblem } from "../../model/permissions/confinement.ts";
import { formatOverlap, overlapsOf, ownersAmong } from "../../model/permissions/overlaps.ts";
import { formatKey, type Diagnostic, type KubernetesObject, type ObjectKey } from "../object.ts";
import { translate } from "../translate/translate.ts";
import type { TranslatedWorkload } from "../translate/translation.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { podSpecPath } from "./records.ts";
import { isSealed } from "../../model/container/secret-file.ts";
import { readLastApplied } from "../patch/last-applied.ts";
import { withDefaults } from "../schema/defaults.ts";
import { valueAt } from "../schema/json.ts";
import { validateObject } from "../schema/validate.ts";
import type { ObjectRecord } from "./stored-object.ts";
import {
  dependsOnNewDocument,
  editorsObjectsError,
  isChangedByEditor,
  labelsError,
  trustedSpec,
  type Surroundings,
} from "./operator-workloads.ts";

export function escalationErrors(
  change: DeploymentChange,
  workload: TranslatedWorkload,
  surroundings: Surroundings,
): readonly Diagnostic[] {
  // The agent checks the permissions of other writers.
  const message =
    sealedError(change, workload) ??
    newWriterError(change, workload, surroundings) ??
    (surroundings.context.isOperator
      ? (workloadError(change, workload, surroundings) ??
        mergeError(change, workload, surroundings.record) ??
        documentError(change, workload, surroundings) ??
        sharedHostError(change, workload, surroundings) ??
        labelsError(change, surroundings))
      : undefined);
  return message === undefined ? [] : [{ severity: "error", object: change.key, path: [], message }];
}

/** For an operator, the agent would decrypt a value that was sealed for any other deployment. */
function sealedError({ before }: DeploymentChange, { spec, isKept }: TranslatedWorkload): string | undefined {
  // A kept template still has the sealed values of a Secret that is missing.
  const stored = new Set(isKept ? before?.spec.template.ownConfigs : []);
  return spec.template.ownConfigs?.some((one) => one.secret && isSealed(one.content) && !stored.has(one))
    ? "one of its Secrets has a value that Muster has sealed; put the plain value into the Secret"
    : undefined;
}

/** Checks that an apply that adds host access keeps no field of an earlier writer, who may be an editor. */
function mergeError(
  { key, before }: DeploymentChange,
  { spec }: TranslatedWorkload,
  { object, managers = {} }: ObjectRecord,
): string | undefined {
  if (before === undefined || specProblem(before.spec) !== undefined || specProblem(spec) === undefined)
    return undefined;
  const hasOtherFields = [readLastApplied(object), ...Object.values(managers)].some((value) => {
    const manifest = validateObject(value, { namespace: spec.namespace }).object;
    if (manifest === undefined || Bun.deepEquals(podOf(manifest), podOf(object))) return false;
    return translate({ objects: [manifest] }).workloads.some((own) => specProblem(own.spec) !== undefined);
  });
  return hasOtherFields
    ? `${formatKey(key)} gains host access, but keeps fields that are not in its manifest, which an editor may have set; delete it and apply it again`
    : undefined;
}

function podOf(workload: KubernetesObject): unknown {
  return valueAt(withDefaults(workload), ...podSpecPath(workload));
}

function needsOperator(spec: DeploymentSpec, before: DeploymentSpec | undefined): boolean {
  const allowed = before === undefined ? [] : wildcardsOf(before);
  const addsWildcard = wildcardsOf(spec).some((host) => !allowed.includes(host));
  return addsWildcard || declarationProblem({ isConfined: true }, spec, before) !== undefined;
}

/** kubectl may send a workload before its claim. Returns whether the workload still waits as this writer created it. */
function isHeldAsSent(key: ObjectKey, { snapshot, context }: Surroundings): boolean {
  const current = snapshot.get(key);
  return current?.isHeld === true && Bun.deepEquals(current.object, context.createdWorkloads?.get(key.name));
}

/** Checks that a workload's stored object asks for no more than the agent has allowed its deployment. */
function workloadError(
  { key, before, missing }: DeploymentChange,
  { spec, hasHostVolume }: TranslatedWorkload,
  surroundings: Surroundings,
): string | undefined {
  const current = surroundings.snapshot.get(key);
  if (before === undefined || current === undefined) return undefined;
  // Only an operator can have written a deployment with host access.
  if (specProblem(before.spec) !== undefined || !needsOperator(spec, before.spec)) return undefined;
  const isOwn = isHeldAsSent(key, surroundings);
  if (hasHostVolume && isOwn && Bun.deepEquals(spec, trustedSpec(spec, surroundings))) return undefined;
  if (hasHostVolume)
    return `${formatKey(key)} would gain host access through a PersistentVolume, but an editor may have written it; delete it, and apply it after its claim or together with muster apply`;
  const [stored] = translate({ objects: [current.object] }).workloads;
  if (stored === undefined || needsOperator(stored.spec, before.spec))
    return `the stored ${formatKey(key)} asks for privileges that its deployment lacks, so an editor may have altered it; delete it and apply it again`;
  const isDeferred = missing.length > 0 && current.isHeld !== true;
  return isDeferred && declarationProblem({ isConfined: true }, spec, before.spec) !== undefined
    ? `${formatKey(key)} cannot gain privileges while it lacks ${missing.join(", ")}; create that first`
    : undefined;
}

/** Checks that editors' objects neither add privileges to a workload, nor change one that has host access. */
function documentError(
  { key, before }: DeploymentChange,
  { spec }: TranslatedWorkload,
  surroundings: Surroundings,
): string | undefined {
  if (!needsOperator(spec, before?.spec)) return undefined;
  const trusted = trustedSpec(spec, surroundings);
  const isSafe =
    specProblem(spec) === undefined
      ? !needsOperator(spec, trusted)
      : !isChangedByEditor(spec, before?.spec, trusted) && !dependsOnNewDocument(spec, surroundings);
  return isSafe ? undefined : editorsObjectsError(key, surroundings);
}

/** Checks that an editor's route gives a workload no part of an operator-only workload's host. */
function sharedHostError(
  { key, before }: DeploymentChange,
  { spec }: TranslatedWorkload,
  surroundings: Surroundings,
): string | undefined {
  if (specProblem(spec) !== undefined || spec.programs === undefined) return undefined;
  const owners = ownersAmong(surroundings.snapshot.deployments.values());
  const overlapsSince = (base: DeploymentSpec | undefined) =>
    owners
      .flatMap((owner) => overlapsOf(additionsOf(spec, base), owner))
      .filter(({ kind }) => kind === "host");
  const added = overlapsSince(before?.spec);
  if (added.length === 0) return undefined;
  // An operator's route may lead to an editor's Service, which is how an operator shares a host.
  const untrusted = overlapsSince(trustedSpec(spec, surroundings, "Service"));
  const overlap = added.find((one) => untrusted.some(({ value }) => value === one.value));
  return overlap && `${formatOverlap(overlap)}, so ${editorsObjectsError(key, surroundings)}`;
}

/**
 * Checks that only a workload that an operator sends begins to write an operator-only workload's claim. The agent
 * cannot check an editor's version that waits for an object, because that version is only in the record.
 */
function newWriterError(
  { key, spec, before, isWritten }: DeploymentChange,
  workload: TranslatedWorkload,
  surroundings: Surroundings,
): string | undefined {
  const { snapshot, context } = surroundings;
  if (isWritten === context.isOperator || before === undefined || specProblem(spec) !== undefined)
    return undefined;
  const added = additionsOf(isWritten ? workload.spec : spec, before.spec);
  const owners = added.volumes.length === 0 ? [] : ownersAmong(snapshot.deployments.values());
  const overlap = owners.flatMap((owner) => overlapsOf(added, owner)).find(({ kind }) => kind === "volume");
  if (overlap === undefined || (context.isOperator && isHeldAsSent(key, surroundings))) return undefined;
  return isWritten
    ? `${formatOverlap(overlap)}, which only an operator may change; mount the claim read-only, or ask an operator to apply ${key.name} once`
    : `${formatOverlap(overlap)}, and ${formatKey(key)}, which an editor may have altered, would get a writable mount of it; delete ${key.name}, or confirm it with muster apply as an operator`;
}
