/**
 * Applies the log entries that merge a losing lineage's spec changes and running replicas into this lineage.
 */
import { causeText, type Cause, type CauseFields } from "../../../model/causes/cause.ts";
import { commandOf } from "../../../model/problems/advice-text.ts";
import type { Advice } from "../../../model/problems/advice.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { otherFieldChanges } from "../../../model/deployment/spec-changes.ts";
import { isSameVersion } from "../../../model/deployment/spec-version.ts";
import { keepsData } from "../../../model/deployment/template.ts";
import type { UserChange, OtherDeclaration, RequestStamp } from "../log/commands.ts";
import { note, slotsWithout, type Draft } from "../log/draft.ts";
import { joinRuns, keepAttempts } from "../jobs/joined-runs.ts";
import { mergeJob } from "../jobs/recovery.ts";
import { applyEverywhereSlots } from "../scheduling/everywhere.ts";
import { isWantedSlot, wantedSlots } from "../slots.ts";
import { beginDeletion, changeSpec, firstRollout } from "../log/spec-change.ts";
import { isOccupying, isRunning, isServing, type PromiseRecord } from "../state.ts";
import { addPins, settlePins } from "../versions/pins.ts";
import { boundedVersions, type FormerVersion } from "../versions/versions.ts";
import { commonVersion, withMerged, type HeldInstance } from "../../../model/cohort/ancestry.ts";
import { dropUpdate } from "../versions/held-update.ts";
import { isAutoscaled, formatScale } from "../../../model/deployment/autoscaling.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import { formatSpecChange, openConflict, templateDifferences } from "./conflicts.ts";
import { isReplicatedSlot } from "../storage/forget-copies.ts";
import { exposureChanges, withStricterExposure } from "../../../model/network/exposure.ts";

type Change<Kind extends UserChange["kind"]> = Extract<UserChange, { readonly kind: Kind }>;

export function applyLineageMerge(
  draft: Draft,
  change: Change<"met"> & Pick<RequestStamp, "opensConflict">,
): void {
  const { node, from, declared, held, comparesSettings, addsSlots, keepsRuns, keepsOutcomes, handover } =
    change;
  const { line = [], met = [] } = draft.relations ?? {};
  const own = { group: draft.base.group, specVersion: draft.specVersion, line };
  const common = commonVersion(own, from);
  const { specVersion: taken = 0, handover: last } = met.find(({ group }) => group === from.group) ?? {};
  const committed = last?.committedVersion ?? taken;
  const isDifferent = handover !== undefined && handover.digest !== last?.digest;
  const hasUnmergedSpec = from.specVersion > Math.max(common, isDifferent ? committed : taken);
  if (declared !== undefined && hasUnmergedSpec) {
    // A declaration that is no newer than a merged one may be stale, so it can only be a conflict.
    const isUnchangedHere = draft.specVersion <= common && from.specVersion > taken;
    const isForgotten = from.group === draft.base.group;
    // The spec comes from this cohort's own record, because the voters have lost the spec. Continue
    // from the spec version in that record.
    if (isForgotten) draft.specVersion = from.specVersion;
    const where = isForgotten ? "record" : "partition";
    const settings = comparesSettings === true ? otherFieldChanges(draft.spec, declared.spec) : [];
    const prefers = from.specVersion >= taken ? change.prefers : undefined;
    const { opensConflict } = change;
    adoptDeclaration(draft, declared, {
      isUnchangedHere,
      where,
      node,
      settings,
      keepsOutcomes,
      prefers,
      opensConflict,
    });
  }
  if (declared !== undefined) addPins(draft, declared.templateHash, declared.pins);
  const merged =
    isDifferent && hasUnmergedSpec
      ? { ...handover, committedVersion: Math.max(committed, handover.committedVersion) }
      : last;
  const known = {
    group: from.group,
    specVersion: declared === undefined ? taken : Math.max(taken, from.specVersion),
    ...omitUndefined({ handover: merged }),
  };
  if (from.group !== draft.base.group) draft.relations = withMerged(draft.relations, known);
  if (declared !== undefined) joinRuns(draft, declared, from.group, node);
  mergeJob(draft, from, declared?.job, keepsRuns);
  if (workloadOf(draft.spec).kind === "job") return change.keepsAttempts && keepAttempts(draft, node, held);
  if (addsSlots === true) addSlots(draft, held);
  for (const one of held) adoptReplica(draft, node, one);
}

/** Adds the slots in which an `everywhere` deployment runs. Its slots come and go with nodes, so lineages differ. */
function addSlots(draft: Draft, held: readonly HeldInstance[]): void {
  const wanted = new Set(wantedSlots(draft));
  const used = new Set(
    held.filter(({ templateHash }) => templateHash === draft.templateHash).map(({ replica }) => replica),
  );
  if (draft.status === "active" && !used.isSubsetOf(wanted))
    applyEverywhereSlots(draft, { kind: "fitted", slots: [...wanted.union(used)] });
}

/**
 * Raises this cohort's epoch to `epoch`, so that the cohort's state takes precedence. A raise is needed when
 * other nodes know a competing cohort, or a later state that most voters have lost. Returns false if the
 * epoch is already that high.
 */
export function applyEpochRaise(draft: Draft, { epoch }: Change<"hold">): boolean {
  if (epoch <= draft.epoch) return false;
  const { line = [], met = [] } = draft.relations ?? {};
  draft.epoch = epoch;
  draft.relations = { line, met };
  draft.charterVersion += 1;
  note(draft, {
    kind: "met",
    cause: causeText("merged"),
  });
  return true;
}

interface MergeContext {
  readonly isUnchangedHere: boolean;
  readonly where: "record" | "partition";
  readonly node: NodeId;
  /**
   * The losing lineage's settings that differ from this lineage's, as text. Empty for an entry without
   * `comparesSettings`.
   */
  readonly settings: readonly string[];
  readonly keepsOutcomes: true | undefined;
  readonly prefers: "own" | "other" | undefined;
  readonly opensConflict: true | undefined;
}

/**
 * Adopts the losing lineage's spec. If both lineages changed the spec, records a conflict instead, and keeps
 * the losing spec as a version to roll back to, so that no change is lost silently. `prefers` overrides which
 * of the two specs stays.
 */
function adoptDeclaration(draft: Draft, declared: OtherDeclaration, context: MergeContext): void {
  const { isUnchangedHere, where, node, settings, prefers } = context;
  const { spec, templateHash, isDeleted } = declared;
  const isSame = isSameVersion(
    { ...draft.spec, templateHash: draft.templateHash },
    { ...spec, templateHash },
  );
  if (draft.status !== "active" || (isSame && settings.length === 0 && !isDeleted)) return;
  // If only the guarantee differs, adopting the spec would replace no replica, and a running replica cannot
  // change its guarantee. Treat that as a conflict.
  const isOtherGuarantee = isSame && !isDeleted && spec.guarantee !== draft.spec.guarantee;
  if (!isUnchangedHere && (prefers !== "other" || isOtherGuarantee))
    return noteConflict(draft, declared, context, "spec");
  if (isOtherGuarantee) return noteConflict(draft, declared, context, "guarantee");
  if (prefers === "own") return noteConflict(draft, declared, context, "data");
  const own = { spec: draft.spec, templateHash: draft.templateHash, isDeleted: false };
  dropUpdate(draft, causeText("changed-elsewhere", { where }));
  if (isDeleted) beginDeletion(draft);
  else changeSpec(draft, spec, templateHash, { keepsVersion: true });
  const kind = isDeleted ? "deleted" : "declared";
  note(draft, {
    kind,
    node,
    cause: causeText("change-adopted", { change: formatChange(declared, context), where }),
  });
  if (!isUnchangedHere)
    noteConflict(draft, own, { ...context, settings: otherFieldChanges(spec, own.spec) }, "spec");
}

function noteConflict(
  draft: Draft,
  discarded: OtherDeclaration,
  context: MergeContext,
  conflict: CauseFields<"change-conflicts">["conflict"],
): void {
  const { where, node, opensConflict } = context;
  const change = formatChange(discarded, context);
  const helps = restoreCommands(draft, discarded, context);
  const closed = withStricterExposure(draft.spec, draft.spec, discarded.spec);
  const isFirst = draft.spec.exposure === undefined && closed !== draft.spec;
  if (isFirst || exposureChanges(draft.spec, closed).length > 0)
    changeSpec(draft, closed, draft.templateHash, {});
  const commands = helps
    .map((one) => `${commandOf(one)}${one.kind === "apply" ? " with its manifest" : ""}`)
    .join(" && ");
  const cause = causeText("change-conflicts", { change, where, conflict, commands });
  note(draft, { kind: "conflict", node, cause, helps });
  if (!opensConflict) return;
  const settings = [...templateDifferences(draft, discarded), ...context.settings];
  const lost = formatChange(discarded, { ...context, settings });
  openConflict(draft, { cause: causeText("change-discarded", { change: lost }), helps });
}

function formatChange({ spec, isDeleted }: OtherDeclaration, { settings }: MergeContext): Cause {
  return isDeleted ? causeText("other-deletion") : formatSpecChange(spec, settings);
}

/**
 * Returns the commands that restore the losing lineage's spec. Adds that spec's template to the version
 * history if necessary.
 */
function restoreCommands(
  draft: Draft,
  { spec, templateHash, isDeleted }: OtherDeclaration,
  { settings, keepsOutcomes }: MergeContext,
): readonly Advice[] {
  const deployment = deploymentName(spec);
  if (isDeleted) return [{ kind: "delete", deployment }];
  const commands: Advice[] = [];
  // A version that is already in the history keeps its outcome, because a rollback needs the last one that ran.
  const known = keepsOutcomes && draft.rollout?.former.find((one) => one.templateHash === templateHash);
  if (known !== undefined) commands.push({ kind: "undo", deployment, version: known.version });
  else if (templateHash !== draft.templateHash) {
    draft.specVersion += 1;
    const rollout = draft.rollout ?? firstRollout(draft);
    const version = draft.specVersion;
    const other: FormerVersion = {
      version,
      declaredMs: draft.atMs,
      templateHash,
      template: spec.template,
      ...omitUndefined({ exposure: spec.exposure }),
      outcome: "replaced",
      cause: causeText("applied-elsewhere"),
    };
    const former = rollout.former.filter((one) => one.templateHash !== templateHash);
    draft.rollout = { ...rollout, former: boundedVersions([...former, other]) };
    commands.push({ kind: "undo", deployment, version });
  }
  if (settings.length > 0 || formatScale(spec.scale) !== formatScale(draft.spec.scale))
    return [{ kind: "apply", deployment }];
  if (spec.replicas !== draft.spec.replicas && !(isAutoscaled(spec) && isAutoscaled(draft.spec)))
    commands.push({ kind: "scale", deployment, replicas: spec.replicas });
  return commands.length > 0 ? commands : [{ kind: "apply", deployment }];
}

/**
 * Adopts a running replica of the losing lineage if the replica matches the spec and no older replica
 * occupies the same slot. The node removes any replica that is not adopted.
 */
function adoptReplica(draft: Draft, node: NodeId, { replica, templateHash, report }: HeldInstance): void {
  const known = draft.promises.get(report.promise);
  if (draft.status !== "active" || (known !== undefined && isOccupying(known))) return;
  if (templateHash !== draft.templateHash || !isWantedSlot(draft, replica)) return;
  // The other lineage's log decided which copy that replica uses.
  if (isReplicatedSlot(draft, replica)) return;
  const dataNode = draft.homes.get(replica);
  if (dataNode !== undefined && dataNode !== node && keepsData(draft.spec.template)) return;
  const { promise: id, phase, ready, restarts, sinceMs, containers } = report;
  if (phase === "stopping" || phase === "stopped") return;
  const rival = [...draft.promises.values()].find((one) => one.replica === replica && isOccupying(one));
  if (rival !== undefined) {
    if (!yieldsSlot(draft, rival, report)) return;
    // Reinsert the promise at the end of the map, because the oldest broken promises are dropped first.
    draft.promises.delete(rival.id);
    draft.promises.set(rival.id, { ...rival, stage: "broken", sinceMs: draft.atMs });
    note(draft, { kind: "broken", cause: causeText("slot-taken") }, rival);
  }
  // The node's next report fills in the remaining fields.
  const taken: PromiseRecord = {
    id,
    replica,
    node,
    templateHash,
    stage: "promised",
    phase,
    ready,
    seq: 0,
    restarts,
    sinceMs,
    containers,
  };
  draft.promises.delete(id);
  draft.promises.set(id, taken);
  draft.emptyOtherwise = Math.min(draft.emptyOtherwise, slotsWithout(draft, isServing));
  note(draft, { kind: "promised", cause: causeText("adopted") }, taken);
  settlePins(draft, id);
}

/**
 * Returns whether `rival` yields its slot to the reported replica. The replica that has served longer wins.
 * Usually the older replica predates the partition, and the newer one is its replacement.
 */
function yieldsSlot(
  { spec }: Draft,
  rival: PromiseRecord,
  { phase, ready, sinceMs }: InstanceReport,
): boolean {
  // An exclusive replica never yields: it may have written data with its newer fencing token.
  if (spec.guarantee === "exclusive" || phase !== "running" || !ready) return false;
  return !isRunning(rival) || sinceMs < rival.sinceMs;
}
