/**
 * Lease requests that a leader receives from the nodes that run exclusive replicas. The leader first confirms
 * its leadership with a quorum, so a deposed leader grants nothing. The cohort state machine then decides
 * which leases to grant.
 */
import type { CohortInput } from "../../../core/cohort/messages.ts";
import { renewalTimeoutMs, type LeaseGrant } from "../../../model/cohort/lease.ts";
import type { Clock } from "../../../ports/clock.ts";

type LeaseInput = Extract<CohortInput, { readonly kind: "lease-asked" }>;
type Renewal = Omit<LeaseInput, "kind" | "request">;

export interface Deciders {
  /** Starts a ReadIndex request. The result arrives through `onReadIndex` with the same context. */
  readonly confirm: (context: string) => void;
  readonly decide: (input: LeaseInput) => void;
}

interface PendingRequest {
  readonly renewal: Renewal;
  readonly resolve: (grant: LeaseGrant) => void;
}

export class LeaseRequests {
  readonly #clock: Clock;
  readonly #deciders: Deciders;
  readonly #pending = new Map<number, PendingRequest>();
  #next = 1;

  constructor({ clock }: { readonly clock: Clock }, deciders: Deciders) {
    this.#clock = clock;
    this.#deciders = deciders;
  }

  async request(renewal: Renewal): Promise<LeaseGrant> {
    const clock = this.#clock;
    const request = this.#next++;
    const { promise, resolve } = Promise.withResolvers<LeaseGrant>();
    const cancel = clock.at(clock.now() + renewalTimeoutMs, () => this.granted({ request, promises: [] }));
    this.#pending.set(request, { renewal, resolve });
    this.#deciders.confirm(contextOf(request));
    return promise.finally(cancel);
  }

  onReadIndex({
    kind,
    context,
  }: {
    readonly kind: "read-ready" | "read-dropped";
    readonly context: string;
  }): void {
    const request = requestNumberOf(context);
    const pending = this.#pending.get(request);
    if (pending === undefined) return;
    if (kind === "read-dropped") this.granted({ request, promises: [] });
    else this.#deciders.decide({ kind: "lease-asked", request, ...pending.renewal });
  }

  granted(grant: LeaseGrant & { readonly request: number }): void {
    const { request } = grant;
    this.#pending.get(request)?.resolve(grant);
    this.#pending.delete(request);
  }
}

function contextOf(ask: number): string {
  return `lease ${ask}`;
}

function requestNumberOf(context: string): number {
  return Number(context.split(" ")[1]);
}
