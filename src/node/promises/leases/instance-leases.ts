/**
 * Renews the leases of the instances of exclusive deployments. Requests each renewal from the cohort's
 * leader, and passes the new deadline to the guard process before notifying the supervisor. Deadlines use the
 * guard's clock, which keeps running while the machine is suspended.
 */
import { endpointIdOf } from "../../../core/supervisor/containers/container-ids.ts";
import { HeldLease } from "../../../core/supervisor/promises/held-lease.ts";
import type { SupervisorEffect, SupervisorInput } from "../../../core/supervisor/protocol.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { GroupId, PromiseId } from "../../../model/ids.ts";
import {
  type DurationChange,
  type LeaseDuration,
  type LeaseGrant,
  leaseMs,
  stopMarginMs,
} from "../../../model/cohort/lease.ts";
import type { CohortRef, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Entropy } from "../../../ports/entropy.ts";
import type { Guard } from "../../../ports/guard.ts";
import type { Logger } from "../../../ports/logger.ts";
import { isUserOf } from "../../../model/storage/guest.ts";
import { isHolderTemplate } from "../../../model/deployment/template.ts";

export interface InstanceLeasePorts {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly guard: Guard;
  readonly logger: Logger;
  readonly wantedLeaseMs: (cohort: CohortRef) => number;
  /** Asks the cohort's leader for renewals. The grant is empty if no leader responds. */
  readonly requestLeases: (
    cohort: CohortRef,
    promises: readonly PromiseId[],
    changes?: readonly DurationChange[],
  ) => Promise<LeaseGrant>;
}

type LeaseRequest = Extract<SupervisorEffect, { readonly kind: "ask-lease" }>;

interface Entry {
  readonly lease: HeldLease;
  /** The expiry of the last grant that this agent has passed to the guard process. */
  until?: number;
  stopsAt?: number;
  earlyRenewalsLeft: number;
}

/** A change of duration takes at least three renewals, so these follow each other quickly. */
const earlyRenewalMs = 100;
const earlyRenewalsMax = 50;
/** The guard leaves the stop to a working agent, which also runs the `preStop` hook. */
const guardDelayMs = 500;

export class InstanceLeases {
  readonly #ports: InstanceLeasePorts;
  readonly #feed: (input: SupervisorInput) => void;
  /** Returns the promises that have not stopped. */
  readonly #promises: () => readonly PromiseTerms[];
  /** The lease requests of this turn, batched by cohort. */
  readonly #requests = new Map<GroupId, LeaseRequest[]>();
  readonly #entries = new Map<PromiseId, Entry>();

  constructor(
    ports: InstanceLeasePorts,
    feed: (input: SupervisorInput) => void,
    promises: () => readonly PromiseTerms[],
  ) {
    this.#promises = promises;
    this.#ports = ports;
    this.#feed = feed;
  }

  request(leaseRequest: LeaseRequest): void {
    const { cohort } = leaseRequest;
    const requests = this.#requests.get(cohort.group);
    if (requests !== undefined) {
      requests.push(leaseRequest);
      return;
    }
    this.#requests.set(cohort.group, [leaseRequest]);
    queueMicrotask(() => void this.#send(cohort));
  }

  /**
   * Returns whether the lease is still valid. Checked just before a container is created or started, because
   * the machine may have been suspended since the supervisor's decision.
   */
  mayRun({ id, guarantee }: PromiseTerms): boolean {
    return guarantee === undefined || this.#ports.guard.now() < (this.#entries.get(id)?.until ?? 0);
  }

  /** Gives a user of shared replicated volumes the earliest deadline of their holders, unless it has its own lease. */
  async guardUser(user: PromiseTerms): Promise<void> {
    const { guard } = this.#ports;
    const holders = user.guarantee === undefined ? this.#promises().filter((one) => isUserOf(user, one)) : [];
    const until = Math.min(...holders.map((one) => guard.deadline(endpointIdOf(one)) ?? Infinity));
    const stopsAt = Math.min(...holders.map(({ id }) => this.#entries.get(id)?.stopsAt ?? until));
    if (until < Infinity)
      await guard.hold(endpointIdOf(user), until, Math.min(until, stopsAt + guardDelayMs));
  }

  renewNow(promise: PromiseId): void {
    this.#feed({ kind: "renew-lease", promise });
  }

  /** Returns the time until the promise's containers stop without a renewal. */
  stopsInMs(promise: PromiseId): number {
    return Math.max(0, Math.floor((this.#entries.get(promise)?.stopsAt ?? 0) - this.#ports.guard.now()));
  }

  /** Takes over the previous agent's leases that have more than `leaseMs` left, and returns those times. */
  inherit(promises: readonly PromiseTerms[]): ReadonlyMap<PromiseId, number> {
    const { guard } = this.#ports;
    const left = new Map<PromiseId, number>();
    for (const terms of promises) {
      const until = guard.deadline(endpointIdOf(terms)) ?? -Infinity;
      const leftMs = until - guard.now();
      if (leftMs <= leaseMs) continue;
      left.set(terms.id, leftMs);
      // The guard must not send its stop signal before the supervisor does. After a failure, it keeps the old times.
      this.#hold(terms, until, leftMs).catch(() => {});
    }
    return left;
  }

  /** Drops the lease of a removed instance, including a lease from an earlier agent run. */
  forget(promise: PromiseId, instance: string): void {
    this.#entries.delete(promise);
    this.#ports.guard.release(instance);
  }

  async #send(cohort: CohortRef): Promise<void> {
    const { guard, logger, requestLeases, wantedLeaseMs } = this.#ports;
    const requests = this.#requests.get(cohort.group) ?? [];
    this.#requests.delete(cohort.group);
    const sentAt = guard.now();
    const wantedMs = wantedLeaseMs(cohort);
    const changes = requests.flatMap(({ terms }) => this.#changeTo(wantedMs, terms) ?? []);
    try {
      const grant = await requestLeases(
        cohort,
        requests.map(({ terms }) => terms.id),
        changes,
      );
      const granted = new Set(grant.promises);
      const durations = new Map(grant.durations?.map((one) => [one.promise, one]));
      for (const request of requests)
        if (granted.has(request.terms.id) && guard.now() < sentAt + leaseMs)
          await this.#record(request, sentAt, durations.get(request.terms.id));
    } catch (error) {
      logger.warn("failed to renew leases", { group: cohort.group, error: String(error) });
    }
  }

  #entryOf(terms: PromiseTerms): Entry {
    const entry = this.#entries.get(terms.id) ?? {
      lease: new HeldLease(this.#ports.guard.deadline(endpointIdOf(terms))),
      earlyRenewalsLeft: 0,
    };
    this.#entries.set(terms.id, entry);
    return entry;
  }

  async #hold(terms: PromiseTerms, until: number, durationMs: number): Promise<void> {
    const entry = this.#entryOf(terms);
    const stopsAt = until - stopMarginMs(durationMs);
    await this.#ports.guard.hold(endpointIdOf(terms), until, stopsAt + guardDelayMs);
    entry.stopsAt = stopsAt;
    if (!isHolderTemplate(terms.template)) return;
    for (const other of this.#promises()) if (isUserOf(other, terms)) await this.guardUser(other);
  }

  #changeTo(wantedMs: number, terms: PromiseTerms): DurationChange | undefined {
    const { entropy } = this.#ports;
    const entry = this.#entryOf(terms);
    if (entry.lease.want(wantedMs, () => 1 + Number.parseInt(entropy.bytes(6).toHex(), 16)))
      entry.earlyRenewalsLeft = earlyRenewalsMax;
    const { change } = entry.lease;
    return change && { promise: terms.id, ...change };
  }

  async #record(
    { terms, requestedAt }: LeaseRequest,
    sentAt: number,
    logged: LeaseDuration | undefined,
  ): Promise<void> {
    const { clock, logger } = this.#ports;
    const entry = this.#entries.get(terms.id);
    const grant = entry?.lease.granted(sentAt, logged);
    if (entry === undefined || grant === undefined) return;
    const { durationMs } = grant;
    const until = sentAt + durationMs;
    try {
      await this.#hold(terms, until, durationMs);
    } catch (error) {
      logger.warn("cannot record a lease", { promise: terms.id, error: String(error) });
      return this.#feed({ kind: "lease-failed", promise: terms.id, message: errorMessage(error) });
    }
    grant.recorded();
    entry.until = until;
    this.#feed({ kind: "leased", promise: terms.id, requestedAt, durationMs });
    if (entry.lease.change !== undefined && entry.earlyRenewalsLeft-- > 0)
      clock.at(clock.now() + earlyRenewalMs, () => this.renewNow(terms.id));
  }
}
