/**
 * Applies user requests to the replicated state. The refusals built here are stored in that state, which all
 * Raft members must compute identically. The text of a refusal must therefore stay the same in every release.
 */
import { causeText, type Cause, type CauseFields, adviceCause } from "../../../model/causes/cause.ts";
import { advise, briefly } from "../../../model/problems/advice-text.ts";
import { ok, refused } from "../../../model/outcome.ts";
import { loadedPins, type Pin } from "../../../model/images/pin.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName, replicasMax, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { otherFieldChanges } from "../../../model/deployment/spec-changes.ts";
import { baseHash, isSameVersion, restartedHash } from "../../../model/deployment/spec-version.ts";
import { endFailure, formerVersion, pause, resume } from "../versions/apply-rollout.ts";
import type { RequestStamp, UserChange } from "./commands.ts";
import { restrictedChangeProblem, restrictFallback } from "./restricted-change.ts";
import { note, type Draft } from "./draft.ts";
import { applyRunChange } from "../jobs/apply-job.ts";
import { applyEpochRaise, applyLineageMerge } from "../lineages/apply-lineages.ts";
import { applyLostChange } from "../lineages/conflicts.ts";
import { applyDiscarded } from "../lineages/discarded-changes.ts";
import { beginDeletion, changeSpec, type SpecChange } from "./spec-change.ts";
import { isOccupying, isServing, type RequestOutcome, type WriteReceipt, type HeldUpdate } from "../state.ts";
import { formatImages } from "../../../model/deployment/template.ts";
import { addPins, pinnedVersion } from "../versions/pins.ts";
import { waitForVersions, isWaiting, versionsOfDependencies } from "../dependencies.ts";
import { dropUpdate, holdUpdate, cancelUpdate, waitingUpdate } from "../versions/held-update.ts";
import {
  isAutoscaled,
  formatAutoscaled,
  withCurrentReplicaCount,
  formatZeroToOne,
  scalesFromZeroToOne,
} from "../../../model/deployment/autoscaling.ts";
import { applyMove } from "../scheduling/data-moves.ts";
import { storeKeyOf } from "../../../model/storage/store.ts";
import { changeStore } from "../store/change.ts";
import { emptyStore, type StoreChange } from "../store/state.ts";
import { hasDeclined, withEmbeddedConfigs } from "../../../model/storage/config.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import { desiredReplicas, isStopped } from "../../../model/deployment/replica-count.ts";
import { isHashTaken, takeConfigs, withKeptConfigs } from "../versions/embedded-configs.ts";
import { withFormerRoutes } from "../versions/port-routes.ts";
import { undoTarget } from "../versions/undo.ts";
import { applyStorage } from "../storage/slot-storage.ts";
import {
  hasUnleasedReplica,
  rolledBack,
  holderChangeProblem,
  shrinkProblem,
  conflictProblem,
} from "../storage/spec-rules.ts";
import { applyPrimaryMove } from "../storage/apply-roles.ts";
import { forgetCopies, isReplicatedSlot } from "../storage/forget-copies.ts";
import { documentDigestOf } from "../../../model/deployment/template-document.ts";
import { applyKeepCopy, applyVerifyCopies } from "../storage/apply-verification.ts";
import type { EmbeddedConfig } from "../../../model/storage/sources.ts";
import { runningVersionFor } from "../shared-volumes/former-versions.ts";
import { applyRestoreData } from "../storage/restore-data.ts";
import { applyReplaceReplica } from "./release.ts";
import { applyReserveStop } from "../scheduling/disruptions.ts";
import { closedForData, hasFreeSlots, ownSlots } from "../slots.ts";
import { hasPrivatePort, withExposure, withStricterExposure } from "../../../model/network/exposure.ts";

/** Applies the change idempotently: a request ID that already has a response is skipped. */
export function applyRequest(draft: Draft, change: UserChange & RequestStamp): void {
  const { requestId, keepsAdvice } = change;
  if (draft.requests.has(requestId)) return;
  const response =
    change.isConfined === true ? restrictedResponseTo(draft, change) : responseTo(draft, change);
  draft.requests.set(requestId, response);
  if (keepsAdvice !== true) dropSuggestions(draft, requestId, response);
  if (!response.ok) return;
  if (change.restricted !== undefined) {
    // A held update from before the merge would replace these hosts.
    if (change.kind === "met") dropUpdate(draft, causeText("changed-elsewhere", { where: "partition" }));
    applySpec(draft, { ...draft.spec, programs: change.restricted }, draft.templateHash);
  }
  if ("isUnconfirmed" in change) {
    draft.unconfirmedIndex = draft.index;
    draft.requests.set(requestId, ok({ ...response.value, isUnconfirmed: true }));
  } else if (change.kind === "declare") draft.unconfirmedIndex = undefined;
  // The cohort record has the flag too.
  if ((draft.unconfirmedIndex === undefined) !== (draft.base.unconfirmedIndex === undefined))
    draft.charterVersion += 1;
  if (change.endsConflicts === true) draft.conflicts = undefined;
  if (change.restatesSpec === true && !response.value.changed) {
    draft.specVersion += 1;
    note(draft, { kind: "declared", cause: causeText("settings-changed", { count: draft.spec.replicas }) });
  }
  if (change.opensData === true && draft.spec.replicas > draft.base.spec.replicas && hasFreeSlots(draft.spec))
    draft.closed = closedForData(draft, ownSlots(draft.base));
  if (change.kind === "declare" && change.endsFailure === true) endFailure(draft);
  // Clear the scheduling failures, so that a client that waits for this request does not abort because of a
  // failure from before the request.
  const { obstacles: _obstacles, ...unplaced } = draft.unplaced;
  draft.unplaced = unplaced;
}

/**
 * Removes the suggested commands for an entry without `keepsAdvice`. Stored logs have such entries, and every
 * release must replay them to the same state.
 */
function dropSuggestions({ history, requests }: Draft, requestId: string, response: RequestOutcome): void {
  for (const [at, { helps: _helps, ...line }] of history.entries()) history[at] = line;
  if (response.ok) return;
  const { helps: _helps, ...problem } = response.error;
  requests.set(requestId, refused(problem));
}

function restrictedResponseTo(draft: Draft, change: UserChange & RequestStamp): RequestOutcome {
  const problem = restrictedChangeProblem(draft, change);
  if (problem !== undefined) return refused(problem);
  const response = responseTo(draft, change);
  restrictFallback(draft);
  return response;
}

function responseTo(draft: Draft, change: UserChange & RequestStamp): RequestOutcome {
  if (change.kind === "delete") return applyDelete(draft, change.documentDigest);
  if (change.kind === "met") {
    applyLineageMerge(draft, change);
    return receipt(draft, true);
  }
  if (change.kind === "confirmed") {
    if (draft.unconfirmedIndex === change.index) draft.unconfirmedIndex = undefined;
    return receipt(draft, false);
  }
  if (change.kind === "storage") return receipt(draft, applyStorage(draft, change));
  if (change.kind === "hold") {
    if (change.discarded !== undefined) applyDiscarded(draft, change.discarded, change.opensConflict);
    if (change.lost !== undefined) applyLostChange(draft, change.lost);
    return receipt(draft, applyEpochRaise(draft, change));
  }
  const name = deploymentName(draft.spec);
  if (draft.status !== "active")
    return refused({
      code: "conflict",
      message: `${name} is being deleted`,
      next: causeText("retry-after-deletion"),
    });
  if (change.kind === "store") return applyStore(draft, change.change);
  if (change.kind === "begin-run" || change.kind === "end-run") {
    const run = applyRunChange(draft, change);
    return run.ok ? ok({ ...receiptOf(draft, true), run: run.value }) : run;
  }
  if (change.kind === "scale") return applyScale(draft, change);
  if (change.kind === "replace-replica") return receipt(draft, applyReplaceReplica(draft, change.promise));
  if (change.kind === "reserve-stop") {
    const message = applyReserveStop(draft, change);
    return message === undefined ? receipt(draft, true) : refused({ code: "conflict", message });
  }
  if (change.kind === "forget-data") return forgetData(draft, change);
  if (change.kind === "verify-copies" || change.kind === "keep-copy") {
    const changed =
      change.kind === "keep-copy" ? applyKeepCopy(draft, change) : applyVerifyCopies(draft, change);
    return changed.ok ? receipt(draft, changed.value) : changed;
  }
  if (change.kind === "move-primary" || change.kind === "restore-data") {
    const problem =
      change.kind === "move-primary" ? applyPrimaryMove(draft, change) : applyRestoreData(draft, change);
    return problem === undefined ? receipt(draft, true) : refused(problem);
  }
  // The hash of a held update may already contain `specVersion + 1` (see `restartedHash`). Skip that number
  // to keep the hashes distinct.
  if (change.kind === "restart" && waitingUpdate(draft) !== undefined) draft.specVersion += 1;
  if (change.kind === "move") return receipt(draft, applyMove(draft, change));
  if (change.kind === "restart")
    return applyPinned(draft, draft.spec, restartedHash(draft.templateHash, draft.specVersion + 1), {
      ...change,
      keepsVersion: true,
    });
  if (change.kind === "configs") return applyConfigs(draft, change.copies, change.keepsLoaded === true);
  if (change.kind === "undo") return undo(draft, change);
  if (change.kind === "pause") return receipt(draft, pause(draft));
  if (change.kind === "resume") return receipt(draft, resume(draft));
  if (change.createOnly)
    return refused({
      code: "already-exists",
      message: causeText("already-exists", { name }),
      next: "use apply to change it, or delete it first",
    });
  if (deploymentName(change.spec) !== name)
    return refused({
      code: "invalid-request",
      message: causeText("wrong-cohort", { other: deploymentName(change.spec), name }),
    });
  const guaranteeRefusal = guaranteeProblem(draft, change.spec);
  if (guaranteeRefusal !== undefined) return guaranteeRefusal;
  const storageProblem = holderChangeProblem(draft, change.spec) ?? shrinkProblem(draft, change.spec);
  if (storageProblem !== undefined) return refused(storageProblem);
  const { basis } = change;
  const { templateHash: held, spec } = draft;
  if (basis !== undefined && !isSameVersion(basis, { ...spec, templateHash: held }))
    return refused({
      code: "changed",
      message: causeText("changed-meanwhile", { name }),
      next: causeText("check-spec"),
    });
  return replicasProblem(change.spec.replicas) ?? declare(draft, change);
}

function applyScale(draft: Draft, change: Extract<UserChange, { readonly kind: "scale" }>): RequestOutcome {
  const name = deploymentName(draft.spec);
  if (workloadOf(draft.spec).kind === "job" && change.replicas > 1)
    return refused({
      code: "invalid-request",
      message: causeText("is-job", { name }),
      next: causeText("set-parallel"),
    });
  const { missing } = draft.spec.template;
  if (missing !== undefined && isStopped(draft.spec) && change.replicas > 0)
    return refused({
      code: "invalid-request",
      message: `${name} cannot start without ${missing}`,
      next: "apply what is missing, or remove the reference to it",
    });
  if (isAutoscaled(draft.spec) && change.replicas > 0)
    return refused({
      code: "invalid-request",
      message: formatAutoscaled(name, draft.spec.scale),
      ...adviceCause("set-scale", briefly({ kind: "stop", deployment: name })),
    });
  if (scalesFromZeroToOne(draft.spec) && change.replicas > 1)
    return refused({
      code: "invalid-request",
      message: formatZeroToOne(name),
      next: "apply it with a higher scale.max and a scale.cpu, or with replicas instead of scale",
    });
  if (isEverywhere(draft.spec.place) && change.replicas > 0 && !isStopped(draft.spec))
    return refused({
      code: "invalid-request",
      message: causeText("is-everywhere", { name }),
      ...adviceCause("set-place", briefly({ kind: "stop", deployment: name })),
    });
  const conflict = conflictProblem({ ...draft.spec, replicas: change.replicas });
  if (conflict !== undefined) return refused(conflict);
  return replicasProblem(change.replicas) ?? scale(draft, change);
}

function applyStore(draft: Draft, change: StoreChange): RequestOutcome {
  const outcome = changeStore(draft.store ?? emptyStore, change, {
    store: storeKeyOf(draft.spec),
    locks: draft.locks,
    epoch: draft.epoch,
  });
  if (!outcome.ok) return outcome;
  const { state, version, changed } = outcome.value;
  draft.store = state;
  return ok({ ...receiptOf(draft, changed), version });
}

/**
 * Applies new config versions. If replicas must be replaced, this works like a restart: the spec stays the
 * same and gets a new hash.
 */
function applyConfigs(
  draft: Draft,
  configs: readonly EmbeddedConfig[],
  keepsLoaded: boolean,
): RequestOutcome {
  const hadDeclined = hasDeclined(draft.spec.template);
  const update = takeConfigs(draft, configs);
  // The stored configs again match those that the deployment runs with, so clear the failed-rollout status.
  // Applying the running version's manifest again has the same effect.
  if (update === true && hadDeclined && !hasDeclined(draft.spec.template)) endFailure(draft);
  if (typeof update === "boolean") return receipt(draft, update);
  // The hash of a held update may already contain `specVersion + 1` (see `restartedHash`). Skip that number
  // to keep the hashes distinct.
  if (waitingUpdate(draft) !== undefined) draft.specVersion += 1;
  const templateHash = restartedHash(draft.templateHash, draft.specVersion + 1);
  return applyPinned(draft, update.spec, templateHash, {
    keepsVersion: true,
    pins: keepsLoaded ? loadedPins(draft.pins.get(draft.templateHash)) : [],
    describe: (fields) => causeText("new-config", { ...fields, configs: update.configs }),
  });
}

/**
 * Sets the replica count. A held update gets the new count too, so that starting the update does not undo the
 * scaling.
 */
function scale(draft: Draft, change: Extract<UserChange, { readonly kind: "scale" }>): RequestOutcome {
  const { replicas } = change;
  const held = waitingUpdate(draft);
  if (held !== undefined) {
    const hasAtMostOne = workloadOf(held.spec).kind === "job" || scalesFromZeroToOne(held.spec);
    const number = hasAtMostOne ? Math.min(1, replicas) : replicas;
    draft.heldUpdate = { ...held, spec: { ...held.spec, replicas: number } };
  }
  return applySpec(draft, { ...draft.spec, replicas }, draft.templateHash, change);
}

/** Applies a new spec, which replaces any held update. */
function declare(draft: Draft, change: Extract<UserChange, { readonly kind: "declare" }>): RequestOutcome {
  const { runsAgain, isConfined } = change;
  // Applying the running template again changes nothing, even if a restart has changed the template's hash.
  const isSame = change.templateHash === baseHash(draft.templateHash);
  // The receiving node may have read an earlier spec, or have protocol 6. Only entries of protocol 7 make a port private.
  const declared = hasPrivatePort(draft.spec) ? withExposure(change.spec, draft.spec) : change.spec;
  // Keep the config contents that are embedded in the current template. Newer contents arrive in a separate
  // `configs` log entry.
  const spec = isSame
    ? {
        ...declared,
        template: withEmbeddedConfigs(change.spec.template, draft.spec.template.configs ?? []),
      }
    : withKeptConfigs(draft, declared);
  const before = waitingUpdate(draft);
  // The held update's hash was derived from `specVersion + 1`, so skip that number to keep the hashes
  // distinct.
  if (before !== undefined && before.templateHash !== baseHash(before.templateHash)) draft.specVersion += 1;
  const again = runsAgain === true ? restartedHash(draft.templateHash, draft.specVersion + 1) : undefined;
  const isTaken = isHashTaken(draft, spec.template, change.templateHash);
  const fresh = isTaken ? restartedHash(change.templateHash, draft.specVersion + 1) : change.templateHash;
  const templateHash = isSame ? (again ?? draft.templateHash) : fresh;
  const version = pinnedVersion(draft, { template: spec.template, templateHash }, change.pins);
  const isUpdate = version.templateHash !== draft.templateHash;
  dropUpdate(draft, isUpdate ? undefined : causeText("applied-again"));
  const versions = versionsOfDependencies(change.afterVersions, spec.after);
  if (isUpdate && !isWaiting(draft) && Object.keys(versions).length > 0) {
    const running = runningVersionFor(draft, spec);
    if (running !== undefined)
      applySpec(draft, { ...draft.spec, template: running.template }, running.templateHash, {
        keepsVersion: true,
      });
    // A port closes at once, and opens only with the update.
    applySpec(draft, withStricterExposure(draft.spec, draft.spec, spec), draft.templateHash);
    draft.awaitedVersions = versions;
    holdUpdate(draft, { spec, ...version, ...omitUndefined({ isConfined }) });
    const desired = withCurrentReplicaCount(draft.spec, keepEverywhereCount(draft.spec, spec)).replicas;
    return ok({ ...receiptOf(draft, true), templateHash: version.templateHash, desired });
  }
  const wasWaiting = isWaiting(draft);
  const response = applyPinned(draft, spec, templateHash, change);
  if (wasWaiting) waitForVersions(draft, versions);
  return before === undefined ? response : receipt(draft, true);
}

/** Starts a held update whose dependencies are met. */
export function applyHeldUpdate(draft: Draft, update: HeldUpdate | undefined): void {
  if (update === undefined) return;
  const { spec, templateHash, pins, isConfined } = update;
  const guaranteeRefusal = guaranteeProblem(draft, spec);
  if (guaranteeRefusal !== undefined) return cancelUpdate(draft, update, guaranteeRefusal.error.message);
  applySpec(draft, withKeptConfigs(draft, spec), templateHash, {
    keepsVersion: true,
    keepsRunning: spec.replicas < draft.spec.replicas,
  });
  addPins(draft, templateHash, pins);
  if (isConfined === true) restrictFallback(draft);
}

function applyPinned(
  draft: Draft,
  spec: DeploymentSpec,
  templateHash: string,
  change: SpecChange & { readonly pins?: readonly Pin[]; readonly describe?: DescribeVersion },
): RequestOutcome {
  const version = pinnedVersion(draft, { template: spec.template, templateHash }, change.pins);
  const isMoved = templateHash === draft.templateHash && version.templateHash !== templateHash;
  const response = applySpec(
    draft,
    spec,
    version.templateHash,
    isMoved ? { ...change, describe: (fields) => causeText("new-image", fields) } : change,
  );
  addPins(draft, version.templateHash, version.pins);
  return response;
}

function replicasProblem(replicas: number): { readonly ok: false; readonly error: Problem } | undefined {
  if (Number.isInteger(replicas) && replicas >= 0 && replicas <= replicasMax) return undefined;
  return refused({
    code: "invalid-request",
    message: causeText("invalid-count", { count: replicas }),
    next: causeText("use-valid-count", { max: replicasMax }),
  });
}

/**
 * Refuses a change of guarantee while replicas may still run. A replica that started without a lease can run
 * indefinitely, even on an unreachable node. The exception is a change that comes with adding or removing
 * `copies`: that replaces every replica, on a node that has its data.
 */
function guaranteeProblem(
  draft: Draft,
  declared: DeploymentSpec,
): { readonly ok: false; readonly error: Problem & { readonly message: Cause } } | undefined {
  const guarantee = declared.guarantee ?? "available";
  const { spec, promises } = draft;
  const changesCopies = spec.template.copies !== declared.template.copies;
  const before = changesCopies && hasUnleasedReplica(draft) ? "available" : (spec.guarantee ?? "available");
  const isImplied = changesCopies && (declared.template.copies !== undefined || guarantee === "available");
  const left = [...promises.values()].filter((one) =>
    isOccupying(one) ? !isImplied : guarantee === "exclusive",
  );
  if (guarantee === before || left.length === 0) return undefined;
  const isStopped = !left.some(isOccupying);
  return refused({
    code: "conflict",
    message: isStopped
      ? causeText("guarantee-on-lost-node", { name: deploymentName(spec), from: before })
      : causeText("guarantee-in-use", { name: deploymentName(spec), from: before, to: guarantee }),
    ...(isStopped
      ? { next: causeText("start-lost-node") }
      : adviceCause("stop-first", advise`${{ kind: "stop", deployment: deploymentName(spec) }}`)),
  });
}

/**
 * Keeps the current replica count of a deployment that runs on every node. For such a deployment, the
 * declared count only means running (above 0) or stopped (0).
 */
function keepEverywhereCount(before: DeploymentSpec, spec: DeploymentSpec): DeploymentSpec {
  const isKept =
    isEverywhere(before.place) && isEverywhere(spec.place) && !isStopped(before) && !isStopped(spec);
  return isKept ? { ...spec, replicas: before.replicas } : spec;
}

/** Writes the cause of the event that records a new version. */
type DescribeVersion = (fields: CauseFields<"new-version">) => Cause;

function applySpec(
  draft: Draft,
  declared: DeploymentSpec,
  templateHash: string,
  { describe, ...change }: SpecChange & { readonly describe?: DescribeVersion } = {},
): RequestOutcome {
  const spec = withCurrentReplicaCount(draft.spec, keepEverywhereCount(draft.spec, declared));
  const before = draft.spec.replicas;
  const isSameTemplate = templateHash === draft.templateHash;
  const isRestart = !isSameTemplate && baseHash(templateHash) === baseHash(draft.templateHash);
  const isSameRun = isSameTemplate && spec.replicas === before;
  const otherChanges = otherFieldChanges(draft.spec, spec);
  if (isSameRun && otherChanges.length === 0) return receipt(draft, false);
  changeSpec(draft, spec, templateHash, change);
  const changes = otherChanges.length === 0 ? undefined : otherChanges.join(", ");
  if (isSameRun)
    note(draft, { kind: "declared", cause: causeText("settings-changed", { count: before, changes }) });
  else if (isSameTemplate)
    note(draft, { kind: "scaled", cause: causeText("scaled", { from: before, to: spec.replicas, changes }) });
  else {
    const fields = {
      count: spec.replicas === before ? `${before}` : `${before} -> ${spec.replicas}`,
      spec: [formatImages(spec.template), ...otherChanges].join(", "),
    };
    const cause = describe?.(fields) ?? causeText(isRestart ? "restart" : "new-version", fields);
    note(draft, { kind: "declared", cause });
  }
  return receipt(draft, true);
}

function undo(
  draft: Draft,
  { to, keepsCopies, ...flags }: Extract<UserChange, { readonly kind: "undo" }>,
): RequestOutcome {
  const why = causeText("undone");
  // Undoing a held update returns to the running version.
  const isCurrent =
    to === undefined ? waitingUpdate(draft) !== undefined : to === (draft.rollout?.version ?? 1);
  if (isCurrent) return receipt(draft, dropUpdate(draft, why));
  const former = formerVersion(draft, to);
  if (!former.ok) return former;
  const conflict = conflictProblem(rolledBack(draft, former.value.template));
  if (conflict !== undefined) return refused(conflict);
  // The hash of the dropped update may contain `specVersion + 1` (see `restartedHash`). Skip that number to
  // keep the hashes distinct.
  if (dropUpdate(draft, why) && keepsCopies === true) draft.specVersion += 1;
  const { template, templateHash } = undoTarget(draft, former.value, keepsCopies === true);
  const restored = withFormerRoutes(draft, rolledBack(draft, template, flags), former.value);
  const response = applySpec(draft, restored, templateHash, {
    resumes: true,
    describe: (fields) => causeText("rollback", { ...fields, version: former.value.version }),
  });
  if (templateHash !== former.value.templateHash)
    addPins(draft, templateHash, draft.pins.get(former.value.templateHash));
  return response;
}

/**
 * Abandons the volume data on `node`. Only slots without a promise are affected, so replicas that run on
 * `node` continue.
 */
function forgetData(
  draft: Draft,
  { node, fallbacks = [], onlyReplica }: Extract<UserChange, { readonly kind: "forget-data" }>,
): RequestOutcome {
  const hadCopies = forgetCopies(draft, node, fallbacks, onlyReplica);
  if (onlyReplica !== undefined) return receipt(draft, hadCopies);
  const held = new Set([...draft.promises.values()].filter(isOccupying).map(({ replica }) => replica));
  const abandoned = [...draft.homes].filter(
    ([replica, dataNode]) => dataNode === node && !held.has(replica) && !isReplicatedSlot(draft, replica),
  );
  if (abandoned.length === 0) return receipt(draft, hadCopies);
  const slots = new Set(abandoned.map(([replica]) => replica));
  draft.homes = new Map([...draft.homes].filter(([replica]) => !slots.has(replica)));
  const replicas = slots.size === 1 ? "replica" : "replicas";
  note(draft, {
    kind: "declared",
    node,
    cause: causeText("data-abandoned", { replicas: `${replicas} ${[...slots].join(", ")}` }),
  });
  return receipt(draft, true);
}

function applyDelete(draft: Draft, documentDigest: string | undefined): RequestOutcome {
  if (draft.status === "deleted")
    return refused({
      code: "not-found",
      message: causeText("already-deleted", { name: deploymentName(draft.spec) }),
    });
  if (draft.status === "deleting") return receipt(draft, false);
  if (documentDigest !== undefined && documentDigest !== documentDigestOf(draft.spec.template))
    return refused({ code: "changed", message: "the document has changed" });
  beginDeletion(draft);
  let serving = 0;
  for (const promise of draft.promises.values()) if (isServing(promise)) serving += 1;
  note(draft, {
    kind: "deleted",
    cause: causeText("deletion-requested", { count: serving }),
  });
  return receipt(draft, true);
}

function receipt(draft: Draft, changed: boolean): RequestOutcome {
  return ok(receiptOf(draft, changed));
}

function receiptOf(draft: Draft, changed: boolean): WriteReceipt {
  return {
    deployment: draft.base.deployment,
    templateHash: draft.templateHash,
    desired: desiredReplicas(draft),
    changed,
    epoch: draft.epoch,
    index: draft.index,
    notes: [],
  };
}
