/**
 * Requests to acquire or renew a lock (claims), as received by a store's leader. The leader confirms its
 * leadership with a quorum before it decides a claim, so a deposed leader grants no lock.
 */
import type { CohortInput } from "../../../core/cohort/messages.ts";
import {
  lockBeatMs,
  waitersMax,
  type Claim,
  type ClaimResponse,
  type Locks,
} from "../../../model/storage/lock.ts";
import { renewalTimeoutMs } from "../../../model/cohort/lease.ts";
import { pause, type Clock } from "../../../ports/clock.ts";

interface Deciders {
  readonly confirm: (context: string) => void;
  readonly decide: (input: Extract<CohortInput, { readonly kind: "lock-claimed" }>) => void;
}

const contextPrefix = "lock ";

export class LockClaims {
  readonly #clock: Clock;
  readonly #deciders: Deciders;
  readonly #pending = new Map<
    number,
    { claim: Claim; resolve: (response: ClaimResponse | undefined) => void }
  >();
  /** Waiting claims, keyed by claim ID. */
  readonly #waiting = new Map<string, AbortController>();
  #locks: Locks | undefined;
  #next = 1;

  constructor({ clock }: { readonly clock: Clock }, deciders: Deciders) {
    this.#clock = clock;
    this.#deciders = deciders;
  }

  /** Resolves to undefined if no quorum has confirmed that this member leads. */
  async request(claim: Claim, isWaiting: boolean): Promise<ClaimResponse | undefined> {
    if (isWaiting) await this.#waitForLock(claim);
    const request = this.#next++;
    const { promise, resolve } = Promise.withResolvers<ClaimResponse | undefined>();
    const cancel = this.#clock.at(this.#clock.now() + renewalTimeoutMs, () =>
      this.handleResponse({ request }),
    );
    this.#pending.set(request, { claim, resolve });
    this.#deciders.confirm(`${contextPrefix}${request}`);
    return promise.finally(cancel);
  }

  /** Handles a ReadIndex result. Returns false if the request did not come from this class. */
  onReadIndex({
    kind,
    context,
  }: {
    readonly kind: "read-ready" | "read-dropped";
    readonly context: string;
  }): boolean {
    if (!context.startsWith(contextPrefix)) return false;
    const request = Number(context.slice(contextPrefix.length));
    const claim = this.#pending.get(request)?.claim;
    if (claim === undefined || kind === "read-dropped") this.handleResponse({ request });
    else this.#deciders.decide({ kind: "lock-claimed", request, claim });
    return true;
  }

  handleResponse({
    request,
    response,
  }: {
    readonly request: number;
    readonly response?: ClaimResponse;
  }): void {
    this.#pending.get(request)?.resolve(response);
    this.#pending.delete(request);
  }

  /** Wakes the waiting claims that have acquired their lock. */
  stepped(locks: Locks | undefined): void {
    if (locks === this.#locks) return;
    this.#locks = locks;
    for (const { id } of locks?.held ?? []) this.#waiting.get(id)?.abort();
  }

  async #waitForLock({ id }: Claim): Promise<void> {
    if (this.#locks?.held.some((one) => one.id === id) || this.#waiting.size >= 2 * waitersMax) return;
    const turn = new AbortController();
    this.#waiting.set(id, turn);
    await pause(this.#clock, lockBeatMs, turn.signal);
    if (this.#waiting.get(id) === turn) this.#waiting.delete(id);
  }
}
