/** The primary's evidence about its own disk, which tells it on which side requests wait. */
import { causeText, type Cause } from "../../model/causes/cause.ts";
import type { Instant } from "../machine.ts";
import { timing, type Observation, type OwnFault } from "./protocol.ts";

export const hungFault: OwnFault & { readonly detail: Cause } = {
  kind: "hung",
  detail: causeText("disk-hung", { seconds: timing.hungMs / 1_000 }),
};

/** A probe has several requests. */
const slowProbeMs = 3 * timing.slowRequestMs;

export class DiskHealth {
  /** Since when requests have waited and none has completed. */
  stalledSince: Instant | undefined;
  /** The side that has made the last window slow. */
  slowSide: "own" | "other" | undefined;
  #fault: OwnFault | undefined;
  #check: { readonly at: Instant; readonly probes: boolean } | undefined;
  #lastProbe = { at: -Infinity, tookMs: 0 };
  #last: { readonly at: Instant; readonly completed: number } | undefined;
  /** Since when requests have kept waiting although all links had ended. */
  #stuckSince: Instant | undefined;
  #hasWaited = false;
  #window = emptyWindow();

  fault(now: Instant): OwnFault | undefined {
    return now >= Math.min(this.#check?.at ?? Infinity, this.#stuckSince ?? Infinity) + timing.hungMs
      ? hungFault
      : this.#fault;
  }

  /** Returns the duration of the last probe, if that began at or after `since`. */
  probeMsSince(since: Instant): number | undefined {
    return this.#lastProbe.at >= since ? this.#lastProbe.tookMs : undefined;
  }

  /** Returns whether the check must also probe. An idle volume gets no writes. */
  beginCheck(now: Instant, needsProof: boolean): boolean {
    const probes = needsProof || this.#hasWaited || this.#fault !== undefined;
    this.#check = { at: now, probes };
    this.#hasWaited = false;
    return probes;
  }

  endCheck(fault: OwnFault | undefined, now: Instant): void {
    const check = this.#check;
    this.#check = undefined;
    this.#fault = fault;
    if (check?.probes !== true) return;
    this.#lastProbe = { at: check.at, tookMs: now - check.at };
    this.#window.probes += 1;
    this.#window.probeMs += now - check.at;
  }

  /** Returns whether any request has completed since the last call. */
  observe({ inFlight, completed }: Observation, now: Instant): boolean {
    const last = this.#last ?? { at: now, completed };
    this.#last = { at: now, completed };
    const [elapsedMs, requests] = [now - last.at, completed - last.completed];
    if (inFlight === 0) this.stalledSince = undefined;
    else if (requests !== 0 || this.stalledSince === undefined) this.stalledSince = now;
    if (inFlight === 0 || requests !== 0) this.#stuckSince = undefined;
    this.#hasWaited ||= inFlight > 0 && elapsedMs > requests * timing.slowRequestMs;
    const window = this.#window;
    window.totalMs += elapsedMs;
    window.busyMs += inFlight === 0 ? 0 : elapsedMs;
    window.requests += requests;
    if (window.totalMs >= timing.slowWindowMs) this.#endWindow();
    return requests !== 0;
  }

  /** Forgets the waits on a link that has ended. */
  linkEnded(now: Instant, isAlone: boolean): void {
    if (isAlone) this.#stuckSince ??= now;
    this.stalledSince = undefined;
    this.#window = emptyWindow();
    if (this.slowSide === "other") this.slowSide = undefined;
  }

  #endWindow(): void {
    const { totalMs, busyMs, requests, probes, probeMs } = this.#window;
    this.#window = emptyWindow();
    if (busyMs <= Math.max(totalMs / 2, requests * timing.slowRequestMs)) this.slowSide = undefined;
    else {
      // A busy disk is the cause only if it explains at least half of a request's wait.
      const requestMs = requests === 0 ? 0 : busyMs / requests;
      this.slowSide = probeMs >= probes * Math.max(slowProbeMs, requestMs / 2) ? "own" : "other";
    }
  }
}

function emptyWindow(): Record<"totalMs" | "busyMs" | "requests" | "probes" | "probeMs", number> {
  return { totalMs: 0, busyMs: 0, requests: 0, probes: 0, probeMs: 0 };
}
