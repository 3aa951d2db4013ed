/**
 * Applies the log entries about promises (awards, responses, reports, breaks and releases) to the replicated
 * state.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { HistoryKind } from "../../../model/cohort/event.ts";
import type { NodeId } from "../../../model/ids.ts";
import { limitHitsOverMs, formatLimitHits, type LimitHits } from "../../../model/problems/limit-hits.ts";
import type { InstancePhase, InstanceReport } from "../../../model/cohort/promise.ts";
import { unreachable } from "../../../model/assert.ts";
import { keepsData, keepsOwnData } from "../../../model/deployment/template.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { LeaderChange } from "./commands.ts";
import { note, slotsWithout, type Draft } from "./draft.ts";
import { isFilling } from "../scheduling/filling.ts";
import { hasRun, dataNodesAfter } from "../scheduling/data-nodes.ts";
import { mayReinstate } from "../scheduling/reinstatement.ts";
import { isWaiting } from "../dependencies.ts";
import { isWantedSlot } from "../slots.ts";
import { isOccupying, isServing, type PromiseRecord } from "../state.ts";
import { settlePins } from "../versions/pins.ts";
import { noteSleep } from "./sleep-events.ts";
import { cancelMove } from "../storage/apply-roles.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";
import { mayBreakEarly } from "../storage/early-break.ts";
import { convertFormerVersions } from "../shared-volumes/former-versions.ts";
import { activeRuns } from "../../../model/jobs/job-state.ts";
import { applyOpenPorts } from "../versions/open-ports.ts";
import { applyTies } from "../scheduling/data-ties.ts";

type Change<Kind extends LeaderChange["kind"]> = Extract<LeaderChange, { readonly kind: Kind }>;

export function applyAward(draft: Draft, change: Change<"award">): void {
  if (draft.status !== "active" || isWaiting(draft)) return;
  const { job } = draft;
  const isWanted =
    job === undefined
      ? isFilling(draft, change.templateHash) ||
        (change.protectsData === true && change.templateHash === draft.templateHash)
      : activeRuns(job).some(({ templateHash }) => templateHash === change.templateHash);
  const isKept = change.templateHash === (draft.base.partitionHash ?? draft.templateHash);
  const partition = draft.spec.update?.partition ?? 0;
  if (!isWanted && partition === 0) return;
  const occupied = new Set<number>();
  for (const promise of draft.promises.values()) if (isOccupying(promise)) occupied.add(promise.replica);
  for (const { replica, node } of change.awards) {
    if (!(replica < partition ? isKept : isWanted)) continue;
    if (!isWantedSlot(draft, replica) || occupied.has(replica)) continue;
    if (draft.copies.get(replica)?.current.includes(node) === false) continue;
    occupied.add(replica);
    const promise: PromiseRecord = {
      id: `${draft.base.group}/${draft.nextOrdinal}`,
      replica,
      node,
      templateHash: change.templateHash,
      stage: "awarded",
      phase: "admitted",
      ready: false,
      seq: 0,
      restarts: 0,
      sinceMs: draft.atMs,
      containers: [],
    };
    draft.nextOrdinal += 1;
    draft.promises.set(promise.id, promise);
    note(draft, { kind: "awarded", cause: change.reason }, promise);
  }
  // A slot whose replica is being released counts as empty, because this award may have taken the capacity
  // that the slot's next replica needs.
  draft.emptyOtherwise = Math.min(draft.emptyOtherwise, slotsWithout(draft, isServing));
}

export function applyResponse(draft: Draft, change: Change<"answer">): void {
  for (const { promise: id, ...leaseDuration } of change.leaseDurations ?? []) {
    const promise = draft.promises.get(id);
    if (promise !== undefined) draft.promises.set(id, { ...promise, leaseDuration });
  }
  for (const id of change.promised) {
    const promise = draft.promises.get(id);
    if (promise?.stage === "awarded") markPromised(draft, promise);
  }
  for (const { promise: id, refusal } of change.refused) {
    const promise = draft.promises.get(id);
    // The node has already admitted this promise, so the refusal is stale or belongs to a resent award.
    if (promise === undefined || promise.stage === "promised") continue;
    draft.promises.delete(id);
    const { replica } = promise;
    if (!draft.copies.has(replica))
      draft.homes = dataNodesAfter(draft.homes, { replica, refusal, template: draft.spec.template });
    if (draft.copies.get(replica)?.moveTo === promise.node) cancelMove(draft, replica, refusal.detail);
    if (promise.stage === "awarded") {
      if (isWantedSlot(draft, promise.replica)) draft.emptyOtherwise += 1;
      note(draft, { kind: "refused", cause: refusal.detail }, promise);
    } else note(draft, { kind: "released", cause: causeText("never-admitted") }, promise);
  }
}

export function applyReports(draft: Draft, change: Change<"report">): void {
  for (const { node, reports } of change.batches)
    for (const report of reports) applyReport(draft, node, report);
  if (change.ties !== undefined) applyTies(draft, change.ties);
  if (change.opened !== undefined) applyOpenPorts(draft, change.opened);
}

function applyReport(draft: Draft, node: NodeId, report: InstanceReport): void {
  const found = draft.promises.get(report.promise);
  if (found === undefined || found.node !== node || report.seq <= found.seq) return;
  const promise = found.stage === "awarded" ? markPromised(draft, found) : found;
  if (report.phase === "stopped") {
    draft.promises.delete(promise.id);
    const cause = report.message ?? causeText("removed");
    const ending = report.isUnstarted === true ? "refused" : "broken";
    const kind = promise.stage === "promised" ? ending : "released";
    if (kind !== "released" && isWantedSlot(draft, promise.replica)) draft.emptyOtherwise += 1;
    note(draft, { kind, cause }, promise);
    return;
  }
  if (promise.stage !== "promised") {
    draft.promises.set(promise.id, { ...promise, seq: report.seq });
    return;
  }
  const {
    exitCode: _exitCode,
    message: _message,
    imageDigest: _digest,
    chosenPorts: _ports,
    network: _network,
    problems: _problems,
    warnings: _warnings,
    sleep: _sleep,
    ...rest
  } = promise;
  draft.promises.set(promise.id, {
    ...rest,
    phase: report.phase,
    ready: report.ready,
    seq: report.seq,
    restarts: report.restarts,
    sinceMs: report.sinceMs,
    containers: report.containers,
    ...omitUndefined({
      exitCode: report.exitCode,
      message: report.message,
      imageDigest: report.imageDigest,
      chosenPorts: report.chosenPorts,
      network: report.network,
      problems: report.problems,
      warnings: report.warnings,
      sleep: report.sleep,
    }),
  });
  if (promise.isLeftBehind !== true) recordDataNode(draft, promise, report.phase);
  const kind = historyKindOf(report.phase);
  const hasChanged = report.phase !== promise.phase || report.restarts !== promise.restarts;
  if (kind !== undefined && hasChanged)
    note(draft, { kind, cause: report.message ?? causeOf(report, promise) }, promise);
  noteReadiness(draft, promise, report);
  noteSleep(draft, promise, report);
  noteLimits(draft, promise, report);
  settlePins(draft, promise.id);
  if (promise.templateHash === draft.templateHash) convertFormerVersions(draft, report);
}

function noteLimits(draft: Draft, promise: PromiseRecord, { containers }: InstanceReport): void {
  for (const [at, { name, limitHits }] of containers.entries()) {
    if (limitHits === undefined || !shouldRecordLimitHit(limitHits, promise.containers[at]?.limitHits))
      continue;
    const hits = formatLimitHits(limitHits);
    const cause = containers.length === 1 ? hits : causeText("named", { name, cause: hits });
    note(draft, { kind: "limited", cause }, promise);
  }
}

/**
 * Returns true for the first limit hit, for the first hit after a quiet period, and whenever a hit count
 * reaches a power of two. Hits that continue for days must not push all other events out of the history.
 */
function shouldRecordLimitHit(hits: LimitHits, before: LimitHits | undefined): boolean {
  if (before === undefined || hits.atMs - before.atMs > limitHitsOverMs) return true;
  return (["oomKills", "refusedForks"] as const).some(
    (count) => Math.clz32(hits[count]) !== Math.clz32(before[count]),
  );
}

/**
 * Records that the slot's volume data is on this replica's node. This happens once the replica has run,
 * because it may then have written to its volumes.
 */
function recordDataNode(
  draft: Draft,
  { replica, node, templateHash }: PromiseRecord,
  phase: InstancePhase,
): void {
  const template = draft.base.templates.get(templateHash);
  if (!hasRun(phase) || draft.copies.has(replica) || draft.homes.get(replica) === node) return;
  if (template === undefined || !keepsData(template)) return;
  // The plain shared volumes of an outdated replica may be about to become replicated.
  if (keepsOwnData(template) || heldVolumesOf(draft.spec.template).length === 0)
    draft.homes = new Map([...draft.homes, [replica, node]]);
}

/**
 * Adds a history event when readiness changes. A replica that is ready as soon as it runs, such as one
 * without probes, gets no event.
 */
function noteReadiness(draft: Draft, promise: PromiseRecord, report: InstanceReport): void {
  const wasRunning = promise.phase === "running";
  const isExplained =
    wasRunning && !report.ready && promise.message === undefined && report.message !== undefined;
  const isSame = report.ready === (wasRunning ? promise.ready : true);
  if (report.phase !== "running" || (isSame && !isExplained)) return;
  if (report.ready) note(draft, { kind: "ready", cause: causeText("ready") }, promise);
  else note(draft, { kind: "unready", cause: report.message ?? causeText("awaiting-probes") }, promise);
}

function causeOf(report: InstanceReport, before: PromiseRecord): Cause {
  if (report.exitCode !== undefined && report.phase !== "running")
    return causeText("reported-exit", { code: report.exitCode });
  if (report.restarts === 0) return causeText("reported");
  const startsBefore = new Map(before.containers.map(({ name, restarts }) => [name, restarts]));
  const renewed = report.containers.find(({ name, restarts }) => restarts > (startsBefore.get(name) ?? 0));
  if (renewed?.lastEnd === undefined) return causeText("restarted", { count: report.restarts });
  const { name: container, lastEnd: cause } = renewed;
  const exit = report.containers.length === 1 ? cause : causeText("container-exit", { container, cause });
  return causeText("restarted", { count: report.restarts, exit });
}

function historyKindOf(phase: InstancePhase): HistoryKind | undefined {
  switch (phase) {
    case "starting":
    case "running":
    case "backoff":
    case "completed":
      return phase;
    case "admitted":
    case "stopping":
    case "stopped":
      return undefined;
    default:
      return unreachable(phase);
  }
}

export function applyBreak(draft: Draft, change: Change<"break">): void {
  const { generation } = change;
  const isEarly = generation !== undefined;
  for (const id of change.promises) {
    const promise = draft.promises.get(id);
    if (promise === undefined || promise.stage === "broken") continue;
    if (isEarly && !mayBreakEarly(draft.base, promise, generation)) continue;
    if (isWantedSlot(draft, promise.replica)) draft.emptyOtherwise += 1;
    // Reinsert the promise at the end of the map, because the oldest broken promises are dropped first.
    draft.promises.delete(id);
    draft.promises.set(id, {
      ...promise,
      stage: "broken",
      ...(isEarly && { isBrokenEarly: true }),
      sinceMs: draft.atMs,
    });
    note(draft, { kind: "broken", cause: change.reason, heardMs: change.heardMs }, promise);
    if (isEarly) note(draft, { kind: "copies", cause: causeText("fast-failover") }, promise);
  }
}

export function applyReinstated(draft: Draft, { node, reports }: Change<"gone-on">): void {
  for (const report of reports) {
    const promise = draft.promises.get(report.promise);
    if (promise?.node !== node || !isWantedSlot(draft, promise.replica) || !mayReinstate(draft, promise))
      continue;
    // While the promise was broken, only the `seq` of its status reports was recorded. Reset `seq` so that
    // this report is applied in full.
    const kept: PromiseRecord = { ...promise, stage: "promised", seq: 0 };
    draft.promises.set(kept.id, kept);
    note(draft, { kind: "promised", cause: causeText("node-returned") }, kept);
    applyReport(draft, node, report);
  }
  draft.emptyOtherwise = Math.min(draft.emptyOtherwise, slotsWithout(draft, isServing));
}

/**
 * Removes promises that are releasing or broken. A serving promise is skipped: it must first be broken or
 * marked as releasing.
 */
export function applyReleased(draft: Draft, change: Change<"released">): void {
  for (const id of change.promises) {
    const promise = draft.promises.get(id);
    if (promise === undefined || isServing(promise)) continue;
    draft.promises.delete(id);
    note(draft, { kind: "released", cause: change.reason }, promise);
  }
}

function markPromised(draft: Draft, promise: PromiseRecord): PromiseRecord {
  const kept: PromiseRecord = {
    ...promise,
    stage: "promised",
    sinceMs: draft.atMs,
  };
  draft.promises.set(promise.id, kept);
  note(draft, { kind: "promised", cause: causeText("admitted") }, kept);
  return kept;
}
