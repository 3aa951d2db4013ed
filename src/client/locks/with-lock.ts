/**
 * Runs a function while holding a distributed lock. If the lease is not renewed, the function is aborted
 * before the lease expires.
 */
import { errorMessage } from "../../model/error-message.ts";
import type { Holding, LockLine } from "../../model/storage/lock.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { AgentUnreachable, Interrupted } from "../failures.ts";
import { sleep } from "../sleep.ts";
import { Confirmer } from "./confirmer.ts";

interface Store {
  readonly namespace: string;
  readonly name: string;
}

/** The lock operations that `withLock` needs. `client.stores` implements them. */
export interface LockSource {
  lock(
    store: Store,
    lock: string,
    signal: AbortSignal,
    options: { keep: true; confirm: true },
  ): AsyncIterable<LockLine>;
  confirmLock(store: Store, lock: string, holder: string, signal: AbortSignal): Promise<unknown>;
  unlock(store: Store, holding: Holding, signal: AbortSignal): Promise<unknown>;
}

export interface HeldLock extends Holding {
  /**
   * Aborts `graceMs` before the lease expires, when the connection to the agent breaks, or when the caller's
   * signal aborts.
   */
  readonly signal: AbortSignal;
}

export interface LockOptions {
  /**
   * Cancels the wait with `Interrupted`. Once the lock is held, the signal asks the work to stop, through
   * `HeldLock.signal`.
   */
  readonly signal: AbortSignal;
  /** The time that the work needs to stop. */
  readonly graceMs?: number;
  /** Called repeatedly while another client holds the lock. Throwing cancels the wait. */
  readonly onWaiting?: (by: string | undefined) => void;
  /**
   * Called with the expiry time, on the `now` clock, when the lease is granted or renewed. The first call
   * happens before the work starts.
   */
  readonly onLease?: (until: number) => void;
  readonly now?: () => number;
}

/**
 * The lock was lost. `HeldLock.signal` aborts with this error, and `withLock` rejects with it once the work
 * has ended.
 */
export class LockLost extends Error {
  override readonly name = "LockLost";
}

export const lockGraceMs = 2_000;
/** Interval for polling the clock, because timers do not advance while a machine is suspended. */
const clockPollMs = 100;
/** The fraction by which the clock rates of the client and a remote agent may differ. */
const drift = 0.01;
/** Timeout for releasing the lock. The timeout is short, because the lease expires anyway. */
const releaseMs = 3_000;

/**
 * Acquires the lock, runs `work`, and releases the lock when `work` has finished. A broken connection alone
 * does not release the lock.
 */
export async function withLock<T>(
  source: LockSource,
  { store, lock }: { readonly store: Store; readonly lock: string },
  options: LockOptions,
  work: (held: HeldLock) => Promise<T>,
): Promise<T> {
  const { signal, graceMs = lockGraceMs, now = () => performance.now() } = options;
  for (;;) {
    if (signal.aborted) throw new Interrupted(`interrupted before the lock ${lock} was held`);
    const reading = new AbortController();
    const stopWaiting = (): void => reading.abort();
    signal.addEventListener("abort", stopWaiting);
    const lines = timed(source.lock(store, lock, reading.signal, { keep: true, confirm: true }), now);
    let fence: number | undefined;
    try {
      const first = await firstLease(lines, options).finally(() =>
        signal.removeEventListener("abort", stopWaiting),
      );
      fence = first?.fence;
      if (first === undefined && !signal.aborted) throw new ProblemError(endedProblem);
      // Release a lease that arrived too late to be useful, and try again.
      if (first === undefined || signal.aborted || first.until - graceMs <= now()) continue;
      const { holder } = first;
      const confirmer =
        holder === undefined
          ? undefined
          : new Confirmer((timeout) => source.confirmLock(store, lock, holder, timeout));
      const onLease = (until: number): void => {
        options.onLease?.(until);
        confirmer?.wake();
      };
      const lost = watchLease(lines, first, { ...options, graceMs, now, onLease, signal: reading.signal });
      void confirmer?.run(AbortSignal.any([reading.signal, lost]));
      const held = { lock, fence: first.fence, signal: AbortSignal.any([signal, lost]) };
      return await work(held).finally(() => lost.throwIfAborted());
    } finally {
      reading.abort();
      if (fence !== undefined) await release(source, store, { lock, fence });
    }
  }
}

const endedProblem = {
  code: "unreachable",
  message: "the agent closed the stream before the lock was acquired",
  next: "check with muster status that the agent is back, then try again",
} as const;

interface Lease {
  readonly fence: number;
  readonly until: number;
  readonly holder: string | undefined;
}

type LockState = Lease | { readonly by: string | undefined };

/**
 * Converts the lease durations in the agent's messages to local deadlines. A message may have been delayed,
 * so its arrival time cannot be used. Time is counted from when the request was sent instead. The agent
 * starts counting later than that, so the local deadline errs on the early side.
 */
async function* timed(lines: AsyncIterable<LockLine>, now: () => number): AsyncGenerator<LockState> {
  let origin = now();
  let lastMs = 0;
  for await (const line of lines) {
    origin = Math.min(now() - line.afterMs, origin + drift * (line.afterMs - lastMs));
    lastMs = line.afterMs;
    yield line.held
      ? { fence: line.fence, until: origin + line.afterMs + line.forMs, holder: line.holder }
      : { by: line.by };
  }
}

async function firstLease(
  lines: AsyncIterator<LockState>,
  { onWaiting }: LockOptions,
): Promise<Lease | undefined> {
  for (;;) {
    const next = await lines.next();
    if (next.done === true) return undefined;
    if ("fence" in next.value) return next.value;
    onWaiting?.(next.value.by);
  }
}

function watchLease(
  lines: AsyncIterable<LockState>,
  first: Lease,
  { signal, graceMs, now, onLease }: LockOptions & Required<Pick<LockOptions, "graceMs" | "now">>,
): AbortSignal {
  const lost = new AbortController();
  const lose = (why: string): void => lost.abort(new LockLost(why));
  let { until } = first;
  const isOver = (): boolean => {
    if (now() >= until - graceMs) lose("its lease was not renewed in time");
    return lost.signal.aborted || signal.aborted;
  };
  const read = async (): Promise<void> => {
    for await (const state of lines) {
      if (isOver()) return;
      if (!("fence" in state) || state.fence !== first.fence)
        return lose("the agent reports that the lease has ended");
      until = state.until;
      onLease?.(until);
    }
    lose("the agent closed the stream");
  };
  const pollClock = async (): Promise<void> => {
    while (!isOver()) await sleep(clockPollMs);
  };
  onLease?.(until);
  read().catch((error: unknown) => lose(errorMessage(error)));
  void pollClock();
  return lost.signal;
}

async function release(source: LockSource, store: Store, holding: Holding): Promise<void> {
  try {
    await source.unlock(store, holding, AbortSignal.timeout(releaseMs));
  } catch (error) {
    if (![ProblemError, AgentUnreachable, Interrupted].some((kind) => error instanceof kind)) throw error;
  }
}
