/**
 * Judges an update by its requests. While requests arrive, the update waits a few seconds for the verdict. A new
 * leader starts without samples, and so can only compare replicas that run side by side.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import {
  sumOf,
  trafficReportMs,
  type RequestCounts,
  type TrafficReport,
} from "../../../model/ingress/traffic.ts";
import type { Instant } from "../../machine.ts";
import { instanceOf } from "../endpoints.ts";
import { outdatedNodeNames } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { isAvailable, type CohortState } from "../state.ts";
import type { Observations } from "../versions/observations.ts";
import { withCommonPorts } from "../versions/renumbered-ports.ts";
import { hasFailedByTraffic, mayFail } from "../versions/versions.ts";
import { fails, freshOf, passes, type Sample } from "./comparison.ts";

export interface TrafficVerdict {
  readonly failure?: Cause;
  /** No further old replica may stop. */
  readonly isHeld?: boolean;
  /** The version does not count as working before this time. */
  readonly pendingUntil?: Instant;
  /** The next time at which the verdict may change without a report. */
  readonly dueAt?: Instant;
}

interface Interval {
  readonly at: Instant;
  readonly isAlone: boolean;
  requests: number;
  readonly byVersion: Map<string, RequestCounts>;
}

/** The longest waits: beside the first new replica, and after the last one. Together they bound an update's delay. */
const firstWaitMs = 7_000;
const lastWaitMs = 7_500;
/** An update waits only if at least `requests` have arrived within `ms`. */
const busy = { requests: 8, ms: 10_000 };
/** About a minute before an update, and ten minutes during one. */
const intervalsMax = { before: 30, during: 300 };

export class TrafficTrial {
  verdict: TrafficVerdict = {};
  /** Outside an update, one report in each interval is worth a reconciliation, however many machines report. */
  needsAdvance = false;
  #intervals: Interval[] = [];
  /** The version of each instance. An update keeps those that have stopped, whose last reports come later. */
  readonly #versions = new Map<string, string>();
  #busyAt = -Infinity;
  #trial: { version: number; since: Instant; hasWaited?: boolean; hasPassed?: boolean } | undefined;

  record({ state, fleet, now }: Pick<LeaderStep, "state" | "fleet" | "now">, report: TrafficReport): void {
    const isUpdating = state.rollout?.isUnderWay === true;
    this.needsAdvance = isUpdating;
    // However long a failed version stays, the next one is compared with the requests from before.
    if (hasFailedByTraffic(state.rollout, state.templateHash)) return void (this.#busyAt = now);
    let interval = this.#intervals.at(-1);
    if (interval === undefined || now >= interval.at + trafficReportMs) {
      const listed = withCommonPorts(state).promises.values().filter(isAvailable);
      const isAlone = listed.every((one) => one.templateHash === state.templateHash);
      interval = { at: now, isAlone, requests: 0, byVersion: new Map() };
      this.#intervals = [...this.#intervals, interval].slice(-intervalsMax[isUpdating ? "during" : "before"]);
      this.needsAdvance = true;
      if (!isUpdating) this.#versions.clear();
    }
    // Requests to an unresponsive node say nothing about a version.
    for (const { id, node, templateHash } of this.needsAdvance ? state.promises.values() : [])
      if (fleet.suspect.has(node) || fleet.dead.has(node)) this.#versions.delete(instanceOf(id));
      else this.#versions.set(instanceOf(id), templateHash);
    interval.requests += report.requests;
    for (const counts of report.replicas) {
      const version = this.#versions.get(counts.instance);
      if (version !== undefined)
        interval.byVersion.set(version, sumOf([counts, interval.byVersion.get(version) ?? sumOf([])]));
    }
    const recent = this.#intervals.filter(({ at }) => now < at + busy.ms);
    if (recent.reduce((sum, one) => sum + one.requests, 0) >= busy.requests) this.#busyAt = now;
  }

  advance({ state, fleet, now }: LeaderStep, observations: Observations): void {
    const { rollout, spec } = state;
    this.verdict = { isHeld: hasFailedByTraffic(state.rollout, state.templateHash) };
    const isOff = spec.update?.watchTraffic === false || spec.template.restart === "never";
    if (rollout === undefined || !mayFail(rollout) || isOff) return void (this.#trial = undefined);
    if (this.#trial?.version !== rollout.version) this.#trial = { version: rollout.version, since: now };
    const trial = this.#trial;
    // A node of protocol 6 would apply the failure differently.
    if (this.#intervals.length === 0 || outdatedNodeNames(fleet, 7).length > 0) return;
    const readyAt = [...observations.values()].flatMap((one) => (one.standing === "well" ? one.since : []));
    if (readyAt.length === 0) return;
    const heldUntil = Math.max(trial.since, Math.min(...readyAt)) + firstWaitMs;
    const pendingUntil = Math.max(heldUntil, ...readyAt) + lastWaitMs;
    // After a pass, errors that the old version cannot share in may come from an outage.
    const samples = this.#samples(state, trial.since).filter((one) => !(trial.hasPassed && one.isAlone));
    const old = sumOf(samples.map((one) => one.old));
    // Once the update has had requests, a gap in the reports does not end the wait.
    const busyUntil = this.#busyAt > trial.since ? Infinity : this.#busyAt + busy.ms;
    const waits = !trial.hasWaited && now < busyUntil && old.requests > 0;
    if (fails(samples, waits && now >= pendingUntil ? "last" : "early")) {
      const figures = { ...freshOf(samples), oldErrors: old.errors, oldRequests: old.requests };
      const failure = causeText("requests-failed", figures);
      this.verdict = { failure, isHeld: true, pendingUntil: now + lastWaitMs };
      return;
    }
    trial.hasPassed ||= passes(samples);
    trial.hasWaited ||= trial.hasPassed || now >= pendingUntil;
    if (!waits || trial.hasWaited) return;
    const isHeld = now < heldUntil;
    this.verdict = { isHeld, pendingUntil, dueAt: Math.min(busyUntil, isHeld ? heldUntil : pendingUntil) };
  }

  /** A version that has not worked is no measure for the next one. */
  #samples({ templateHash, rollout }: CohortState, since: Instant): readonly Sample[] {
    const earlier = rollout?.former.filter(({ outcome }) => outcome === "ran") ?? [];
    return this.#intervals.map(({ at, isAlone, byVersion }) => ({
      at,
      isAlone,
      fresh: sumOf(at >= since ? [byVersion.get(templateHash) ?? []].flat() : []),
      old: sumOf(earlier.flatMap((one) => byVersion.get(one.templateHash) ?? [])),
    }));
  }
}
