/**
 * Decides which notifications to send, and when. No I/O.
 *
 * A notification reports the difference between the current state and the last reported state, which is
 * recorded in a `Ledger`. The ledger is saved, so after a failover the new replica sends whatever the
 * previous one had not yet reported.
 */
import { isFuture } from "../../model/future-time.ts";
import { counted, joined } from "../../format/counting.ts";
import type { NodeId } from "../../model/ids.ts";
import {
  death,
  dependencyMark,
  replicaOutcomesOf,
  findingsOf,
  goneFinding,
  rateFleet,
  requestsMark,
  backgroundMark,
  storeSubjectPrefix,
  type Finding,
} from "./findings.ts";
import { messageOf, type Item, type Message } from "./message.ts";
import type { FleetState } from "./fleet-state.ts";
import { backoffMs } from "../../model/backoff.ts";
import { formatFleetHealth, isInSummary } from "../../format/health.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { groupByApplication } from "../../model/problems/health-groups.ts";
import { causeKey, needsAttention, worstOf, type Severity } from "../../model/problems/health.ts";

/** The last reported state of a subject, which is a node or a deployment. */
export interface ReportedState {
  /** The identifiers of the reported problems. Empty if the subject was reported as healthy. */
  readonly marks: readonly string[];
  /** Absent if the subject was reported as healthy or at risk. */
  readonly severity?: Severity;
  /** A node's name, which outlasts the node. */
  readonly name?: string;
  readonly atMs: number;
  /**
   * How often the subject was reported as unhealthy, for flap damping. Resets after `quietPeriodMs` without a
   * report.
   */
  readonly times: number;
}

export interface Ledger {
  /** Node deaths before this time are not reported. */
  readonly sinceMs: number;
  /** The last reported state, by deployment name or node ID. */
  readonly told: Readonly<Record<string, ReportedState>>;
}

export interface Timing {
  /** How long to wait for more changes to batch into one message. */
  readonly gatherMs: number;
  /** How long a problem or a recovery must last before it is reported. */
  readonly patienceMs: number;
}

const holdMaxMs = 3_600_000;
/** The flap count of a node or deployment resets after this long without a notification about it. */
const quietPeriodMs = 2 * holdMaxMs;
/**
 * The notification of a node's death is delayed until that node's replicas run elsewhere, but by at most this
 * many `gatherMs` intervals.
 */
const batchIntervalsMax = 3;
/**
 * A new watch can lack the deployments whose leader has just died, until the node has read the directory. A
 * missing subject therefore counts as deleted only after this many steps with a majority of the nodes.
 */
const syncSteps = 30;
/** A new leader needs about 30 s to notice that requests still fail, so a shorter pause is no recovery. */
const requestsHoldMs = 45_000;

interface Waiting {
  readonly finding: Finding;
  readonly sinceMs: number;
  /** How the severity differs from the one with which the subject was reported as unhealthy. */
  readonly trend?: "worse" | "better" | undefined;
}

function severityOf({ state, health }: Finding): Severity {
  return state === "unwell" ? worstOf(["at-risk", health?.severity ?? "ok"]) : "ok";
}

/**
 * Says whether the applications of the items and of the `hit` deployments serve. An item's health replaces the
 * current one. An application is omitted if a deployment without an item would decide its state. There is no
 * summary unless it covers each failing deployment among the items.
 */
function summaryOf(state: FleetState, items: readonly Item[], hit: readonly string[], nowMs: number) {
  const lines = new Map(items.filter(({ isGone }) => !isGone).map((item) => [item.key, item]));
  const rated = rateFleet(state, nowMs).map(({ health, ...one }) => {
    const { severity = "ok", serving = health.serving } = lines.get(one.name) ?? health;
    return { ...one, health: { ...health, severity, serving } };
  });
  const shown = groupByApplication(rated).filter(({ application, members, severity, serving }) => {
    if (application === undefined) return false;
    if (severity !== "down" && (serving === "no" || serving === "partly")) return false;
    if (needsAttention(severity)) return members.some(({ name }) => lines.get(name)?.severity === severity);
    return members.some(({ name }) => lines.has(name) || hit.includes(name));
  });
  const named = new Set(shown.filter(isInSummary).flatMap(({ members }) => members.map(({ name }) => name)));
  const isComplete = items.every(({ key, serving }) => serving === undefined || named.has(key));
  return isComplete ? formatFleetHealth(shown) : undefined;
}

export class Notifier {
  readonly #timing: Timing;
  #sinceMs: number;
  readonly #reported: Map<string, ReportedState>;
  readonly #waiting = new Map<string, Waiting>();
  /** The nodes that were dead while this node saw only a minority of the fleet. */
  readonly #unreachable = new Set<NodeId>();
  /** The time at which the first change of the current batch became due. */
  #dueMs: number | undefined;
  #stepsWithMajority = 0;

  constructor({ sinceMs, told: reported }: Ledger, timing: Timing) {
    this.#timing = timing;
    this.#sinceMs = sinceMs;
    this.#reported = new Map(Object.entries(reported));
  }

  get ledger(): Ledger {
    return { sinceMs: this.#sinceMs, told: Object.fromEntries(this.#reported) };
  }

  /** Adopts the later reports of another replica, so that its alerts are resolved too. */
  merge({ told }: Ledger): void {
    for (const [subject, one] of Object.entries(told))
      if (one.atMs > (this.#reported.get(subject)?.atMs ?? -Infinity)) this.#reported.set(subject, one);
  }

  /**
   * Returns the test message for a new receiver, which lists everything that is currently unhealthy.
   * `isFirst` means that no receiver has had a message yet. The listed problems then count as reported, and
   * are not sent again.
   */
  greeting(state: FleetState, nowMs: number, isFirst: boolean): Message {
    const unhealthy = [...this.#findings(state, nowMs)].filter(([, { state }]) => state === "unwell");
    if (isFirst) for (const [subject, finding] of unhealthy) this.#markReported(subject, finding, nowMs);
    const deployments = [...state.deployments.values()].filter(({ outline }) => outline.isHolder !== true);
    const watched = `${counted(state.fleetSize ?? state.machines.size, "node")} and ${counted(deployments.length, "deployment")}`;
    const details =
      unhealthy.length === 0 ? [] : [`currently unhealthy: ${joined(unhealthy.map(([, { name }]) => name))}`];
    const headline = `Test message: Muster is monitoring ${watched}`;
    return messageOf([{ key: "", about: "fleet", name: "", state: "greeting", headline, details }], nowMs);
  }

  /** Returns the next message, if one is due. Call this about once per second, with a fully synced state. */
  step(fleetState: FleetState, nowMs: number): Message | undefined {
    this.#resetFutureTimes(nowMs);
    const found = this.#findings(fleetState, nowMs);
    this.#dropFalseDeaths(fleetState);
    for (const [subject, finding] of found) this.#trackChange(subject, finding, nowMs);
    for (const [subject, { finding }] of this.#waiting)
      if (!found.has(subject) && !finding.isGone) this.#waiting.delete(subject);
    for (const [subject, { marks, atMs, name }] of this.#reported) {
      if (fleetState.stores === undefined && subject.startsWith(storeSubjectPrefix)) continue;
      const about = found.get(subject)?.about;
      if (about === undefined && marks.length > 0 && this.#stepsWithMajority > syncSteps)
        this.#waiting.set(subject, { finding: goneFinding(subject, name, fleetState), sinceMs: nowMs });
      // A node's entry is kept while the node exists, because the entry's `atMs` shows which of the node's
      // deaths were already reported.
      if (about !== "machine" && marks.length === 0 && nowMs - atMs > quietPeriodMs)
        this.#reported.delete(subject);
    }

    const due = new Map([...this.#waiting].filter(([subject, one]) => this.#isDue(subject, one, nowMs)));
    this.#dueMs = due.size === 0 ? undefined : (this.#dueMs ?? nowMs);
    const deaths = [...due.values()].filter(({ finding }) => finding.marks.includes("dead"));
    const isMoving = deaths.some(({ finding }) =>
      [...(finding.hit ?? []), ...(fleetState.unsure ?? [])].some(
        (name) => found.get(name)?.state !== "well",
      ),
    );
    const isUrgent = due.entries().some(([subject, { finding }]) => this.#isUrgent(subject, finding));
    const intervals = isMoving ? batchIntervalsMax : isUrgent ? 0.5 : 1;
    if (nowMs - (this.#dueMs ?? Infinity) < this.#timing.gatherMs * intervals) return undefined;

    // Problems with one cause go into one message, without waiting for `patienceMs`. A node's death counts as
    // the cause of every new problem.
    const causes = new Set([...due.values()].flatMap(({ finding }) => causeKey(finding.health?.cause) ?? []));
    for (const [subject, one] of this.#waiting) {
      const { state, health } = one.finding;
      const isNew = state === "unwell" && (one.trend === "worse" || !this.#isReportedUnhealthy(subject));
      if (isNew && (deaths.length > 0 || causes.has(causeKey(health?.cause) ?? ""))) due.set(subject, one);
    }
    const items = [...due].map(([subject, waiting]): Item => {
      // A waiting finding can be outdated, and a deployment that serves again must not be reported as down.
      const current = found.get(subject)?.health;
      const finding = current?.serving === "yes" ? { ...waiting.finding, health: current } : waiting.finding;
      const { about, name, state, headline, details, health, isGone, hit = [] } = finding;
      const item = { key: subject, about, name, headline, details, severity: severityOf(finding) };
      // The requests may have merely stopped, which proves no health.
      if (
        state !== "unwell" &&
        health?.serving === "yes" &&
        this.#reported.get(subject)?.marks.includes(requestsMark)
      )
        item.headline = `${name} has no failing requests any more`;
      if (state !== "unwell") return { ...item, state: "well", ...(isGone && { isGone }) };
      this.#markReported(subject, finding, nowMs);
      const outcomes = replicaOutcomesOf(fleetState, subject as NodeId, hit);
      const rating = omitUndefined({ serving: health?.serving, cause: health?.cause });
      return { ...item, ...rating, state, details: [...details, ...outcomes] };
    });
    this.#dueMs = undefined;
    const hit = deaths.flatMap(({ finding }) => finding.hit ?? []);
    const message = messageOf(items, nowMs, summaryOf(fleetState, items, hit, nowMs));
    for (const [subject, { finding }] of due)
      if (message.items.some(({ key, state }) => key === subject && state === "well"))
        this.#markReported(subject, finding, nowMs);
    return message;
  }

  /**
   * A node that is cut off sees the other nodes die. When they return, their deaths and the resulting problems
   * are not reported. A death that a cohort has recorded is found again in that cohort's history.
   */
  #dropFalseDeaths({ machines }: FleetState): void {
    const { alive = [], dead = [] } = Object.groupBy(machines.values(), ({ status }) => status);
    const members = [...machines.values()].filter(({ status }) => status !== "left");
    this.#stepsWithMajority = 2 * alive.length < members.length ? 0 : this.#stepsWithMajority + 1;
    if (this.#stepsWithMajority === 0) for (const { id } of dead) this.#unreachable.add(id);
    for (const id of this.#unreachable) {
      if (machines.get(id)?.status === "dead") continue;
      this.#unreachable.delete(id);
      for (const [subject, { finding }] of this.#waiting)
        if (subject === id || !finding.isIncident) this.#waiting.delete(subject);
    }
  }

  /** A time from a clock that was ahead would hold back messages until that time. */
  #resetFutureTimes(nowMs: number): void {
    if (isFuture(this.#sinceMs, nowMs)) this.#sinceMs = nowMs;
    if (isFuture(this.#dueMs, nowMs)) this.#dueMs = nowMs;
    for (const [subject, one] of this.#reported)
      if (isFuture(one.atMs, nowMs)) this.#reported.set(subject, { ...one, atMs: nowMs });
    for (const [subject, one] of this.#waiting)
      if (isFuture(one.sinceMs, nowMs)) this.#waiting.set(subject, { ...one, sinceMs: nowMs });
  }

  #findings(state: FleetState, nowMs: number): ReadonlyMap<string, Finding> {
    return findingsOf(state, nowMs, (subject) => this.#reported.get(subject)?.atMs ?? this.#sinceMs);
  }

  #isReportedUnhealthy(subject: string): boolean {
    return (this.#reported.get(subject)?.marks.length ?? 0) > 0;
  }

  /** Returns whether a release has newly failed, or requests to a deployment that was not reported as down. */
  #isUrgent(subject: string, { marks }: Finding): boolean {
    const { marks: known = [], severity } = this.#reported.get(subject) ?? {};
    const added = marks.filter((mark) => !known.includes(mark));
    return added.some(
      (mark) => mark.startsWith("version ") || (mark === requestsMark && severity !== "down"),
    );
  }

  /** Records in `#waiting` whether the finding differs from the last reported state, and since when. */
  #trackChange(subject: string, finding: Finding, nowMs: number): void {
    const known = this.#reported.get(subject)?.marks ?? [];
    const before = this.#waiting.get(subject);
    const trend = this.#trendOf(subject, finding);
    const wait = (change: Finding): void => {
      const isSame = before?.finding.state === change.state && (before.trend === trend || hasNew);
      this.#waiting.set(subject, { finding: change, sinceMs: isSame ? before.sinceMs : nowMs, trend });
    };
    // `attention` is the generic problem identifier, used for a crash loop for example. `attention` counts as
    // new only if every known problem is a background problem, which must not mask a crash loop or an outage.
    const isNew = (mark: string): boolean =>
      mark === "attention" ? known.every((one) => one.startsWith(backgroundMark)) : !known.includes(mark);
    // For a deployment that is already reported, a failed dependency matters only through `trend`.
    const isRepeated = known.length > 0 && finding.marks.includes(dependencyMark);
    const hasNew = !isRepeated && finding.marks.some((mark) => mark !== requestsMark && isNew(mark));
    if (hasNew || this.#isUrgent(subject, finding)) return wait(finding);
    // If the node died and came back between two calls of `step`, the node's status is healthy and only the
    // deployments' event histories show the death.
    if (known.length === 0 && (finding.hit?.length ?? 0) > 0)
      return wait({ ...finding, ...death, headline: `${finding.name} was declared dead, but is back` });
    if (before?.finding.isIncident === true) return;
    if (trend !== undefined) return wait({ ...finding, isIncident: false });
    if (finding.state === "well" && known.length > 0) return wait(finding);
    // A crash-looping deployment appears `unsettled` between crashes. Keep its entry in `#waiting`, so that
    // the `patienceMs` wait does not start over.
    const isOver =
      before?.trend === "better" || (before?.trend === "worse" && finding.health?.serving === "yes");
    if (finding.state !== "unsettled" || before?.finding.state === "well" || isOver)
      this.#waiting.delete(subject);
  }

  #trendOf(subject: string, finding: Finding): Waiting["trend"] {
    if (finding.state !== "unwell" || !this.#isReportedUnhealthy(subject)) return undefined;
    const reported = this.#reported.get(subject)?.severity ?? "at-risk";
    if (worstOf([reported, severityOf(finding)]) !== reported) return "worse";
    return reported !== "at-risk" && severityOf(finding) === "at-risk" && finding.health?.serving !== "no"
      ? "better"
      : undefined;
  }

  /**
   * Returns whether a change should be reported now. For flap damping, the hold time doubles each time a
   * subject is reported as unhealthy. The hold time delays the report of a recovery, and of further problems
   * while the subject is unhealthy. The first problem after a recovery, an urgent problem, a worse severity and
   * a deleted or stopped dependency are not subject to the hold time.
   */
  #isDue(subject: string, { finding, sinceMs, trend }: Waiting, nowMs: number): boolean {
    const { patienceMs } = this.#timing;
    const { times = 1, atMs = 0, marks } = this.#reported.get(subject) ?? {};
    const holdMinMs = marks?.includes(requestsMark) ? requestsHoldMs : 0;
    const holdMs = Math.max(patienceMs, holdMinMs, backoffMs(patienceMs, holdMaxMs, times - 1));
    if (finding.isGone || this.#isUrgent(subject, finding)) return true;
    if (finding.state === "well" || trend === "better") return nowMs - sinceMs >= holdMs;
    if ((trend === "worse" || finding.health?.blocker) && nowMs - sinceMs >= patienceMs) return true;
    if (this.#isReportedUnhealthy(subject) && nowMs - atMs < holdMs) return false;
    return finding.isIncident || nowMs - sinceMs >= patienceMs;
  }

  #markReported(subject: string, finding: Finding, nowMs: number): void {
    const [{ marks }, severity] = [finding, severityOf(finding)];
    const before = this.#reported.get(subject);
    const times = before === undefined || nowMs - before.atMs > quietPeriodMs ? 0 : before.times;
    const isFailure = marks.length > 0 && this.#waiting.get(subject)?.trend !== "better";
    const kept = marks.length > 0 && before?.marks.includes("person") === true ? ["person"] : [];
    this.#reported.set(subject, {
      marks: [...new Set([...marks, ...kept])],
      ...((severity === "down" || severity === "unknown") && { severity }),
      ...(finding.about === "machine" && { name: finding.name }),
      atMs: nowMs,
      times: Math.max(1, times + (isFailure ? 1 : 0)),
    });
    this.#waiting.delete(subject);
  }
}
