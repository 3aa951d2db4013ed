/**
 * The lock requests of this node's API clients. For each client, the node repeatedly asks the store's leader
 * to grant or renew the lock (a claim), and streams the results to the client.
 */
import type { LockRequest } from "../../api/stores.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../model/ids.ts";
import { leaseMs } from "../../model/cohort/lease.ts";
import {
  lockBeatMs,
  lockConfirmMs,
  lockHolderPattern,
  lockReadersMax,
  locksMax,
  waitersMax,
} from "../../model/storage/lock.ts";
import type { Claim, ClaimResponse, Holding, Leaving, LockLine } from "../../model/storage/lock.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { pause } from "../../ports/clock.ts";
import type { Entropy } from "../../ports/entropy.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { hedgedCall } from "../cohorts/routing/hedged-call.ts";
import {
  callLeader,
  type Call,
  type LeaderResponse,
  type LeaderRoutePorts,
} from "../cohorts/routing/leader-route.ts";
import { storeName, type StoreKey } from "../../model/storage/store.ts";
import { failedCall } from "../cohorts/routing/change-request.ts";
import type { StoreRoute } from "./store-route.ts";
import type { Peers } from "../peers/peers.ts";

export interface LockRequestsPorts extends LeaderRoutePorts {
  readonly peers: Peers;
  readonly entropy: Entropy;
  readonly route: Pick<StoreRoute, "cohortRecordOf" | "getOrCreate">;
}

interface ClaimResult {
  readonly response: ClaimResponse;
  readonly requestedAt: number;
}

/**
 * Passes a grant that arrives after its round to the current round, because an overloaded leader may need longer
 * than any round. A late grant is safe, since a lease counts from its request.
 */
interface LateGrants {
  /** The request time of the newest grant that the client has received. */
  usedAt: number;
  newest?: ClaimResult;
  take?: (result: ClaimResult) => void;
}

/** Time allowed for finding the store's leader among the voters. */
const roundMs = 2_000;
const retryMs = 200;

export class LockRequests {
  readonly #ports: LockRequestsPorts;
  #readers = 0;
  /**
   * Time of the last keepalive (confirmation) from each lock holder that has opted to send keepalives, keyed
   * by `readerKey`.
   */
  readonly #confirmedAt = new Map<string, number>();

  constructor(ports: LockRequestsPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.confirmLock, (_from, { store, lock, id }) => {
      const key = readerKey(store, lock, id);
      if (this.#confirmedAt.has(key)) this.#confirmedAt.set(key, ports.clock.now());
      return { isKnown: this.#confirmedAt.has(key) };
    });
  }

  async lock(store: StoreKey, request: LockRequest): Promise<Outcome<AsyncIterable<LockLine>, Problem>> {
    const openedAt = this.#ports.clock.now();
    if (this.#readers >= lockReadersMax)
      return refused(
        tooMany(`this node has reached its limit of ${lockReadersMax} lock holders and waiters`),
      );
    const record = await this.#ports.route.getOrCreate(store);
    return record.ok ? ok(this.#lines(store, record.value, request, openedAt)) : record;
  }

  /**
   * Records a lock holder's keepalive. Behind a load balancer, a keepalive may reach any node, so this method
   * forwards it to the node that serves the holder's stream.
   */
  async confirm(store: StoreKey, lock: string, holder: string): Promise<Outcome<object, Problem>> {
    const [, id = "", node = ""] = lockHolderPattern.exec(holder) ?? [];
    const request = { store: storeName(store), lock, id };
    const response = await this.#ports.peers
      .call(node, methods.confirmLock, request, roundMs)
      .catch(() => undefined);
    if (response?.isKnown === true) return ok({});
    const name = `${storeName(store)}/${lock}`;
    return refused(
      response === undefined
        ? {
            code: "unreachable",
            message: `cannot renew the lock ${name}: the node on which the client requested the lock does not respond`,
            next: "try again while the lease lasts",
          }
        : {
            code: "not-found",
            message: `cannot renew the lock ${name}: the holder ID in the request is unknown`,
            next: "request the lock again",
          },
    );
  }

  async unlock(store: StoreKey, holding: Holding): Promise<Outcome<object, Problem>> {
    const record = await this.#ports.route.cohortRecordOf(store);
    if (!record.ok) return record;
    if (await this.#leave(record.value, holding)) return ok({});
    return refused({
      code: "no-quorum",
      message: `the lock may not have been released: no leader of the store ${store.namespace}/${store.name} responds`,
      next: "the lock is still released when its lease expires",
      isOutcomeUnknown: true,
    });
  }

  async *#lines(
    store: StoreKey,
    first: CohortRecord,
    { lock, by, keep, confirm = false, signal }: LockRequest,
    openedAt: number,
  ): AsyncGenerator<LockLine> {
    const { clock, entropy, route, peers } = this.#ports;
    const claim = { lock, by, id: Buffer.from(entropy.bytes(12)).toString("hex") };
    const afterMs = (): number => Math.floor(clock.now() - openedAt);
    const key = readerKey(storeName(store), lock, claim.id);
    const holder = confirm ? { holder: `${claim.id}.${peers.self}` } : {};
    const isUnconfirmed = (): boolean =>
      clock.now() - (this.#confirmedAt.get(key) ?? Infinity) >= lockConfirmMs;
    let record = first;
    let until = -Infinity;
    let isWaiting = false;
    const grants: LateGrants = { usedAt: -Infinity };
    this.#readers += 1;
    try {
      while (!signal.aborted) {
        if (isUnconfirmed()) {
          // The lock holder has stopped sending keepalives, so it is frozen or partitioned. Let its lease
          // expire, and do not queue it for the lock again.
          if (clock.now() >= until) return yield { held: false, afterMs: afterMs() };
          await pause(clock, retryMs, signal);
          continue;
        }
        const result = await this.#claim(record, claim, isWaiting, { signal, grants });
        if (signal.aborted) return;
        const response = result?.response;
        const isFirst = !isWaiting && until === -Infinity;
        isWaiting = response?.kind === "waiting";
        if (response?.kind === "full") throw new ProblemError(fullProblem(store, response.of));
        if (response?.kind === "over") return yield { held: false, afterMs: afterMs() };
        if (result !== undefined && response?.kind === "held") {
          grants.usedAt = Math.max(grants.usedAt, result.requestedAt);
          until = grants.usedAt + leaseMs;
          if (confirm && !this.#confirmedAt.has(key)) this.#confirmedAt.set(key, clock.now());
          const after = afterMs();
          const forMs = Math.floor(until - openedAt) - after;
          if (forMs > 0) yield { held: true, fence: response.fence, forMs, afterMs: after, ...holder };
          await pause(clock, Math.max(0, result.requestedAt + lockBeatMs - clock.now()), signal);
        } else if (response?.kind === "waiting") {
          this.#confirmedAt.delete(key);
          // `by` names the current lock holder. If `by` is absent, the lock is free and about to be granted
          // to this client.
          if (response.by !== undefined) yield { held: false, by: response.by, afterMs: afterMs() };
          else if (!isFirst) yield { held: false, afterMs: afterMs() };
        } else {
          if (clock.now() >= until) yield { held: false, afterMs: afterMs() };
          // A failed lookup must not end the stream, because that would release the lock.
          const found = await route.cohortRecordOf(store).catch(() => undefined);
          if (found?.ok === true) record = found.value;
          else if (found?.error.code === "not-found") throw new ProblemError(found.error);
          await pause(clock, retryMs, signal);
        }
      }
    } finally {
      this.#readers -= 1;
      // Do not release the lock of a holder that has stopped sending keepalives. The holder may still be
      // running, so its lease must expire first.
      if ((!keep && !isUnconfirmed()) || until === -Infinity)
        void this.#leave(record, { lock, id: claim.id });
      this.#confirmedAt.delete(key);
    }
  }

  /** Returns undefined if no leader responded or the client has disconnected. */
  async #claim(
    record: CohortRecord,
    claim: Claim,
    isWaiting: boolean,
    { signal, grants }: { readonly signal: AbortSignal; readonly grants: LateGrants },
  ) {
    const { clock, peers } = this.#ports;
    if (grants.newest !== undefined && grants.newest.requestedAt > grants.usedAt) return grants.newest;
    const waitMs = isWaiting ? lockBeatMs : 0;
    const call = async (node: NodeId, timeoutMs: number): Promise<LeaderResponse<ClaimResult>> => {
      const requestedAt = clock.now();
      if (signal.aborted) return { kind: "done", value: { response: { kind: "over" }, requestedAt } };
      const request = { group: record.group, claim, isWaiting };
      // The receiver drops a request that may be past its timeout, and must allow for clock drift.
      const callMs = isWaiting || grants.newest === undefined ? timeoutMs + waitMs : leaseMs;
      const response = await peers.call(node, methods.claimLock, request, callMs);
      if (response.kind === "not-steward" || response.kind === "unknown-group") return response;
      if (response.kind === "held" && requestedAt > (grants.newest?.requestedAt ?? -Infinity)) {
        grants.newest = { response, requestedAt };
        grants.take?.(grants.newest);
      }
      return { kind: "done", value: { response, requestedAt } };
    };
    // The leader delays its response to a waiter on purpose.
    const send: Call<ClaimResult> = isWaiting
      ? (node, timeoutMs) => call(node, timeoutMs).catch(failedCall)
      : hedgedCall(this.#ports, call).send;
    const pending = callLeader(this.#ports, record, clock.now() + roundMs + waitMs, send);
    const early = Promise.withResolvers<ClaimResult | undefined>();
    const leave = (): void => early.resolve(undefined);
    grants.take = early.resolve;
    signal.addEventListener("abort", leave);
    const result = await Promise.race([
      pending.then((routed) => (routed.ok ? routed.value : undefined)),
      early.promise,
    ]);
    signal.removeEventListener("abort", leave);
    return result;
  }

  async #leave(record: CohortRecord, leaving: Leaving): Promise<boolean> {
    const { clock, peers } = this.#ports;
    const call = async (node: NodeId, timeoutMs: number): Promise<LeaderResponse<true>> => {
      const response = await peers.call(node, methods.leaveLock, { group: record.group, leaving }, timeoutMs);
      return response.kind === "left" ? { kind: "done", value: true } : response;
    };
    const deadline = clock.now() + roundMs;
    return (await callLeader(this.#ports, record, deadline, (node, ms) => call(node, ms).catch(failedCall)))
      .ok;
  }
}

const readerKey = (store: string, lock: string, id: string): string => `${store}/${lock} ${id}`;

function fullProblem({ namespace, name }: StoreKey, of: "locks" | "waiters"): Problem {
  return tooMany(
    `the store ${namespace}/${name} has reached its limit of ${of === "locks" ? locksMax : waitersMax} ${of}`,
  );
}

function tooMany(message: string): Problem {
  return { code: "too-many-requests", message, next: "try again later" };
}
