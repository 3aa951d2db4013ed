/** Sums the reports of all ingress machines over the last minute, and notices when requests keep failing. */
import {
  sumOf,
  trafficReportMs,
  type RequestCounts,
  type Traffic,
  type TrafficReport,
} from "../../../model/ingress/traffic.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Instant } from "../../machine.ts";
import type { CohortState } from "../state.ts";

interface Period {
  readonly startAt: Instant;
  requests: number;
  errors: number;
  /** The estimated number of requests by latency, which is rounded to two digits. */
  readonly latencies: Map<number, number>;
}

const periodMs = 10_000;
const windowMs = 60_000;
/** Requests are failing once this share has failed in each of the last three periods, with `errorsMin` in all. */
const failingShare = 0.1;
const errorsMin = 5;
/** An update has repaired the service once this many requests have succeeded, over this long. */
const repair = { requests: 20, ms: 5_000 };

export class TrafficMeter {
  /** The share of errors in the last two periods, in steps of 10. Undefined unless requests keep failing. */
  failingPercent: number | undefined;
  /** The periods that had requests, oldest first. */
  #periods: Period[] = [];
  #deadline: Instant | undefined;
  /** The last report with too many errors, and the requests since. */
  #lastBad = { at: -Infinity, requestsSince: 0 };
  #updatingAt = -Infinity;
  #repairedAt = -Infinity;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  record({ requests, errors, latenciesMs }: TrafficReport, now: Instant): void {
    let period = this.#periods.at(-1);
    if (period === undefined || now >= period.startAt + periodMs) {
      period = { startAt: now, requests: 0, errors: 0, latencies: new Map() };
      this.#periods.push(period);
    }
    period.requests += requests;
    period.errors += errors;
    if (errors >= (failingShare / 2) * requests) this.#lastBad = { at: now, requestsSince: 0 };
    else this.#lastBad.requestsSince += requests;
    for (const sample of latenciesMs) {
      const ms = Number(sample.toPrecision(2));
      period.latencies.set(ms, (period.latencies.get(ms) ?? 0) + requests / latenciesMs.length);
    }
  }

  advance({ state, now }: { readonly state: Pick<CohortState, "rollout">; readonly now: Instant }): void {
    const { at, requestsSince } = this.#lastBad;
    if (state.rollout?.isUnderWay) this.#updatingAt = now;
    if (at <= this.#updatingAt && requestsSince >= repair.requests && now >= at + repair.ms)
      this.#repairedAt = at;
    this.#periods = this.#periods.filter(({ startAt }) => now < startAt + windowMs);
    const ended = this.#periods
      .filter(({ startAt }) => startAt > this.#repairedAt && now >= startAt + periodMs)
      .slice(-3);
    const isAbove = (share: number) => (one: RequestCounts) => one.errors >= share * one.requests;
    // The problem ends at a lower share than it begins, so that it does not come and go.
    const isFailing = this.failingPercent
      ? ended.slice(-2).some(isAbove(failingShare / 2))
      : ended.length === 3 && ended.every(isAbove(failingShare)) && sumOf(ended).errors >= errorsMin;
    const { requests, errors } = sumOf(ended.slice(-2));
    const percent = Math.max(10, (100 * errors) / requests);
    // Each change goes to all watches, so noise of less than a step changes nothing.
    if (!isFailing) this.failingPercent = undefined;
    else if (Math.abs(percent - (this.failingPercent ?? 0)) >= 10)
      this.failingPercent = 10 * Math.round(percent / 10);
    const ends = this.#periods.flatMap(({ startAt }) => [startAt + periodMs, startAt + windowMs]);
    this.#deadline = ends.filter((end) => end > now).toSorted((a, b) => a - b)[0];
  }

  /** Returns undefined if the last minute had no request. */
  summary(now: Instant): Traffic | undefined {
    const [first] = this.#periods;
    if (first === undefined) return undefined;
    const { requests, errors } = sumOf(this.#periods);
    const seconds = (now - first.startAt + trafficReportMs) / 1_000;
    const latencies = this.#periods.flatMap((one) => [...one.latencies]).toSorted(([a], [b]) => a - b);
    return {
      requestsPerSecond: Number((requests / seconds).toPrecision(3)),
      errorsPerSecond: Number((errors / seconds).toPrecision(3)),
      ...omitUndefined({ medianMs: quantileOf(latencies, 0.5), p95Ms: quantileOf(latencies, 0.95) }),
    };
  }
}

/** `weighted` has pairs of a value and its weight, in ascending order of the values. */
function quantileOf(weighted: readonly (readonly [number, number])[], share: number): number | undefined {
  let left = share * weighted.reduce((sum, [, weight]) => sum + weight, 0);
  return weighted.find(([, weight]) => (left -= weight) <= 0)?.[0];
}
