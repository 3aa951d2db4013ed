/**
 * Lease requests that a leader receives from the nodes that run exclusive replicas. The leader first confirms
 * its leadership with a quorum, so a deposed leader grants nothing. The cohort state machine then decides
 * which leases to grant.
 */
import type { CohortInput } from "../../../core/cohort/messages.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";

export interface Deciders {
  /** Starts a ReadIndex request. The result arrives through `onReadIndex` with the same context. */
  readonly confirm: (context: string) => void;
  readonly decide: (input: Extract<CohortInput, { readonly kind: "lease-asked" }>) => void;
}

interface PendingRequest {
  readonly node: NodeId;
  readonly promises: readonly PromiseId[];
  readonly resolve: (granted: readonly PromiseId[]) => void;
}

/** Matches the caller's RPC timeout: a later result would not be used. */
const requestTimeoutMs = 2_000;

export class LeaseRequests {
  readonly #clock: Clock;
  readonly #deciders: Deciders;
  readonly #pending = new Map<number, PendingRequest>();
  #next = 1;

  constructor({ clock }: { readonly clock: Clock }, deciders: Deciders) {
    this.#clock = clock;
    this.#deciders = deciders;
  }

  /** Returns the subset of `promises` for which `node` is granted a lease. */
  async request(node: NodeId, promises: readonly PromiseId[]): Promise<readonly PromiseId[]> {
    const clock = this.#clock;
    const request = this.#next++;
    const { promise, resolve } = Promise.withResolvers<readonly PromiseId[]>();
    const cancel = clock.at(clock.now() + requestTimeoutMs, () => this.granted({ request, promises: [] }));
    this.#pending.set(request, { node, promises, resolve });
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
    const { node, promises } = pending;
    if (kind === "read-dropped") this.granted({ request, promises: [] });
    else this.#deciders.decide({ kind: "lease-asked", request, node, promises });
  }

  granted({
    request,
    promises,
  }: {
    readonly request: number;
    readonly promises: readonly PromiseId[];
  }): void {
    this.#pending.get(request)?.resolve(promises);
    this.#pending.delete(request);
  }
}

function contextOf(ask: number): string {
  return `lease ${ask}`;
}

function requestNumberOf(context: string): number {
  return Number(context.split(" ")[1]);
}
