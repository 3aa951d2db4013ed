/**
 * Renews the leases of the instances of exclusive deployments. Requests each renewal from the cohort's
 * leader, and passes the new deadline to the guard process before notifying the supervisor. Deadlines use the
 * guard's clock, which keeps running while the machine is suspended.
 */
import { endpointIdOf } from "../../../core/supervisor/containers/container-ids.ts";
import type { SupervisorEffect, SupervisorInput } from "../../../core/supervisor/protocol.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { GroupId, PromiseId } from "../../../model/ids.ts";
import { leaseMs } from "../../../model/cohort/lease.ts";
import type { CohortRef, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { Guard } from "../../../ports/guard.ts";
import type { Logger } from "../../../ports/logger.ts";

export interface InstanceLeasePorts {
  readonly guard: Guard;
  readonly logger: Logger;
  /** Returns the promises whose leases the cohort's leader renews. Empty if no leader responds. */
  readonly requestLeases: (
    cohort: CohortRef,
    promises: readonly PromiseId[],
  ) => Promise<readonly PromiseId[]>;
}

type LeaseRequest = Extract<SupervisorEffect, { readonly kind: "ask-lease" }>;

export class InstanceLeases {
  readonly #ports: InstanceLeasePorts;
  readonly #feed: (input: SupervisorInput) => void;
  /** The lease requests of this turn, batched by cohort. */
  readonly #requests = new Map<GroupId, LeaseRequest[]>();
  /** The lease deadline of each promise, as passed to the guard process. */
  readonly #until = new Map<PromiseId, number>();

  constructor(ports: InstanceLeasePorts, feed: (input: SupervisorInput) => void) {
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
    return guarantee === undefined || this.#ports.guard.now() < (this.#until.get(id) ?? 0);
  }

  /** Drops the lease of a removed instance, including a lease from an earlier agent run. */
  forget(promise: PromiseId, instance: string): void {
    this.#until.delete(promise);
    this.#ports.guard.release(instance);
  }

  async #send(cohort: CohortRef): Promise<void> {
    const { guard, logger, requestLeases } = this.#ports;
    const requests = this.#requests.get(cohort.group) ?? [];
    this.#requests.delete(cohort.group);
    const until = guard.now() + leaseMs;
    try {
      const ids = requests.map(({ terms }) => terms.id);
      const granted = new Set(await requestLeases(cohort, ids));
      for (const request of requests)
        if (granted.has(request.terms.id) && guard.now() < until) await this.#record(request, until);
    } catch (error) {
      logger.warn("failed to renew leases", { group: cohort.group, error: String(error) });
    }
  }

  async #record({ terms, requestedAt }: LeaseRequest, until: number): Promise<void> {
    const { guard, logger } = this.#ports;
    try {
      await guard.hold(endpointIdOf(terms), until);
      this.#until.set(terms.id, until);
      this.#feed({ kind: "leased", promise: terms.id, requestedAt });
    } catch (error) {
      logger.warn("cannot record a lease", { promise: terms.id, error: String(error) });
      this.#feed({ kind: "lease-failed", promise: terms.id, message: errorMessage(error) });
    }
  }
}
