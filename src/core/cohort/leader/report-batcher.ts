/**
 * Batches the nodes' replica status reports into log entries. One batch is in flight at a time, and only the
 * newest report on each promise is queued for the next batch. A report is acknowledged once it is committed,
 * or immediately if it has nothing to log.
 */
import { isUnreadyByDesign } from "../versions/observations.ts";
import { causeText } from "../../../model/causes/cause.ts";
import { findCause, isCause } from "../../../model/causes/parse.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { areSameCounts } from "../../../model/problems/limit-hits.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { areSameProblems } from "../../../model/problems/reported-problems.ts";
import { isSpent } from "../run-once.ts";
import type { CohortState, PromiseRecord } from "../state.ts";
import type { LeaderStep } from "./leader-step.ts";
import { areSameWarnings } from "../../../model/usage/warnings.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { OpenPorts } from "../versions/open-ports.ts";
import { DataTies } from "../scheduling/data-ties.ts";

type Batches = readonly {
  readonly node: NodeId;
  readonly reports: readonly InstanceReport[];
}[];

export class ReportBatcher {
  readonly #waiting = new Map<NodeId, Map<PromiseId, InstanceReport>>();
  readonly #inFlight = new Set<PromiseId>();
  readonly #ties = new DataTies();
  readonly #ports = new OpenPorts();
  /**
   * The highest sequence number received for each promise. Some reports are never logged, so the logged
   * sequence number alone cannot identify a report that arrives out of order.
   */
  readonly #highestSeq = new Map<PromiseId, number>();

  receive(step: LeaderStep, node: NodeId, reports: readonly InstanceReport[]): void {
    const acked: { promise: PromiseId; seq: number }[] = [];
    const unknown: PromiseId[] = [];
    this.#forgetGone(step.state);
    for (const report of reports) {
      const promise = ownOf(step.state, node, report.promise);
      // An ack would let a rebooted node start the writer. The promise is about to be reinstated or released.
      if (promise?.stage === "broken" && step.cohort.isSingleWriter && report.phase !== "stopped") continue;
      if (promise !== undefined && report.seq >= promise.seq) this.#ties.observe(report);
      if (promise !== undefined) this.#ports.observe(report);
      if (promise === undefined && report.phase !== "stopped") unknown.push(report.promise);
      else if (promise !== undefined && hasLostVolume(step, promise, report)) {
        if (report.phase === "stopped" && promise.phase !== "completed")
          this.endedUnseen(node, [promise], report.message);
        else acked.push({ promise: report.promise, seq: report.seq });
      } else if (
        promise !== undefined &&
        this.#isNewest(report) &&
        (this.#isUnderWay(node, promise.id) || mustBeLogged(promise, report)) &&
        !isStopOfRunOnce(step, promise, report)
      )
        this.#merge(node, report);
      else acked.push({ promise: report.promise, seq: report.seq });
    }
    if (acked.length > 0 || unknown.length > 0)
      step.emit({
        kind: "ack-report",
        to: node,
        acked,
        unknown,
        cohort: step.cohort,
      });
  }

  /** Whether every received report is committed or need not be logged. */
  get isIdle(): boolean {
    return this.#waiting.size === 0 && this.#inFlight.size === 0;
  }

  /** Marks run-once replicas as completed, with an unknown outcome, because their node no longer has them. */
  endedUnseen(node: NodeId, promises: readonly PromiseRecord[], message = causeText("exit-on-leave")): void {
    for (const { id, seq, restarts, sinceMs, containers } of promises)
      this.#merge(node, {
        promise: id,
        seq: Math.max(this.#highestSeq.get(id) ?? 0, seq) + 1,
        phase: "completed",
        ready: false,
        restarts,
        message,
        sinceMs,
        containers: containers.map(({ name, isInit, restarts: runs }) => ({
          name,
          isInit,
          restarts: runs,
          phase: "completed",
          ready: false,
        })),
      });
  }

  advance(step: LeaderStep): void {
    if (step.isInFlight("report")) return;
    const ties = this.#ties.missing(step);
    const opened = this.#ports.missing(step);
    if (this.#waiting.size === 0 && (ties ?? opened) === undefined) return;
    const isNew = ({ promise, seq }: InstanceReport): boolean =>
      seq > (step.state.promises.get(promise)?.seq ?? seq);
    const batches = [...this.#waiting]
      .map(([node, reports]) => ({
        node,
        reports: [...reports.values()].filter(isNew),
      }))
      .filter(({ reports }) => reports.length > 0);
    this.#waiting.clear();
    if (batches.length === 0 && (ties ?? opened) === undefined) return;
    for (const { reports } of batches) for (const { promise } of reports) this.#inFlight.add(promise);
    step.propose({ kind: "report", batches, ...omitUndefined({ ties, opened }) });
  }

  committed(step: LeaderStep, batches: Batches): void {
    this.#inFlight.clear();
    for (const { node, reports } of batches)
      step.emit({
        kind: "ack-report",
        to: node,
        acked: reports.map(({ promise, seq }) => ({ promise, seq })),
        unknown: [],
        cohort: step.cohort,
      });
  }

  dropped(batches: Batches): void {
    this.#inFlight.clear();
    for (const { node, reports } of batches) for (const report of reports) this.#merge(node, report);
  }

  /**
   * Returns whether a report on this promise is queued or in flight. A later report must then be logged too,
   * or the earlier one would remain as the final status.
   */
  #isUnderWay(node: NodeId, promise: PromiseId): boolean {
    return this.#inFlight.has(promise) || (this.#waiting.get(node)?.has(promise) ?? false);
  }

  #isNewest({ promise, seq }: InstanceReport): boolean {
    const highestSeq = this.#highestSeq.get(promise) ?? 0;
    this.#highestSeq.set(promise, Math.max(highestSeq, seq));
    return seq >= highestSeq;
  }

  #forgetGone(state: CohortState): void {
    if (this.#highestSeq.size < 2 * state.promises.size + 100) return;
    for (const id of this.#highestSeq.keys()) if (!state.promises.has(id)) this.#highestSeq.delete(id);
  }

  #merge(node: NodeId, report: InstanceReport): void {
    const ofNode = this.#waiting.get(node) ?? new Map();
    this.#waiting.set(node, ofNode);
    const earlier = ofNode.get(report.promise);
    if (earlier === undefined || earlier.seq < report.seq) ofNode.set(report.promise, report);
  }
}

/**
 * Returns whether this report shows a leaving node stopping a run-once replica. Such a report is not logged,
 * so that the slot is not rescheduled.
 */
function isStopOfRunOnce(
  { state, fleet }: LeaderStep,
  promise: PromiseRecord,
  { phase }: InstanceReport,
): boolean {
  const isGoing = fleet.alive.get(promise.node)?.isLeaving ?? !fleet.alive.has(promise.node);
  return isGoing && (phase === "stopping" || phase === "stopped") && isSpent(state, promise);
}

/** Returns whether a node gives a run-once replica back, because its shared replicated volume has left. */
function hasLostVolume({ state }: LeaderStep, promise: PromiseRecord, { message }: InstanceReport): boolean {
  return isCause(message, "volume-left") && isSpent(state, promise);
}

function ownOf(state: CohortState, node: NodeId, id: PromiseId): PromiseRecord | undefined {
  const promise = state.promises.get(id);
  return promise?.node === node ? promise : undefined;
}

/**
 * Returns whether the status report must be written to the Raft log. Progress within a phase is skipped,
 * because the log holds history and not telemetry. For a running replica, the log does record which
 * containers are unready, and the first message that explains why.
 */
function mustBeLogged(promise: PromiseRecord, report: InstanceReport): boolean {
  if (report.seq <= promise.seq) return false;
  if (report.phase === "stopped" || promise.stage === "awarded") return true;
  if (promise.stage !== "promised") return false;
  if (report.sleep !== promise.sleep || !areSameProblems(report.problems, promise.problems)) return true;
  if (!areSameWarnings(report.warnings, promise.warnings)) return true;
  if (isUnreadyByDesign(report.message) !== isUnreadyByDesign(promise.message)) return true;
  if (mountFailureKey(report) !== mountFailureKey(promise)) return true;
  if (report.message !== promise.message && findCause(report.message, "not-listening")) return true;
  const isSame =
    report.phase === promise.phase &&
    report.ready === promise.ready &&
    (report.phase !== "running" || readinessKey(report) === readinessKey(promise));
  const isExplained = !report.ready && report.message !== undefined && promise.message === undefined;
  const isMoved = networkKey(report) !== networkKey(promise);
  const isPinned = pinCount(report) > pinCount(promise);
  const isLimited = report.containers.some(
    ({ limitHits }, at) => !areSameCounts(limitHits, promise.containers[at]?.limitHits),
  );
  return !isSame || isExplained || isLimited || isMoved || isPinned || report.restarts !== promise.restarts;
}

/** The reason for a failed mount names its remedy and the next attempt, so it must be current, except for amounts. */
function mountFailureKey({ message = "" }: { readonly message?: string }): string {
  return isCause(message, "mount-failed") ? message.replaceAll(/([\d:]{8} UTC$)|\b\d+/g, "$1") : "";
}

function networkKey({ network }: Pick<InstanceReport, "network">): string {
  return network === undefined ? "" : [network.ipv4, ...(network.families ?? [])].join(" ");
}

function pinCount({ containers }: Pick<InstanceReport, "containers">): number {
  return containers.filter(({ pin }) => pin !== undefined).length;
}

function readinessKey({ containers }: Pick<InstanceReport, "containers">): string {
  return containers.map(({ ready, message }) => `${ready} ${message !== undefined}`).join();
}
