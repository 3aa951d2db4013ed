/**
 * Deadlines of the RPCs that carry a user's change. The caller converts its timeout to the receiver's monotonic
 * clock, so the deadline holds however long the request waits in a relay, a socket buffer or a queue.
 * docs/internals/protocols/transport.md has the rules.
 */
import type { Instant } from "../../core/machine.ts";
import type { NodeId } from "../../model/ids.ts";
import {
  withUnknownOutcome,
  givenUpProblem,
  ProblemError,
  type Problem,
} from "../../model/problems/problem.ts";
import type { Clock } from "../../ports/clock.ts";
import { TransportError } from "../../ports/transport.ts";
import type { RunTime } from "../../wire/rpc/deadlines.ts";
import type { WaitingClient } from "../../api/writes.ts";

/** The time after which the caller of an RPC no longer waits, on this node's clock. */
export class Deadline {
  readonly #clock: Clock;
  readonly #at: Instant;

  constructor(clock: Clock, at: Instant) {
    this.#clock = clock;
    this.#at = at;
  }

  get leftMs(): number {
    return this.#at - this.#clock.now();
  }

  /** Drops an expired request. Call this after the last wait, and never after the request had an effect. */
  check(): void {
    if (this.leftMs <= 0) throw new DeadlinePassed();
  }
}

export class DeadlinePassed extends Error {
  override readonly name = "DeadlinePassed";
  constructor() {
    super("the node dropped the request, because it waited too long");
  }
}

/** Like `Deadline.check`, for a change that this node makes itself for an API client. */
export async function checkClient({ isGivenUp }: WaitingClient): Promise<void> {
  if ((await isGivenUp?.()) === true) throw new ProblemError(givenUpProblem);
}

/** The failure of a call whose change was never sent, or was dropped by its receiver. */
export class NotApplied extends TransportError {}

/** Returns false only if the change of a failed call has not taken effect, and never will. */
export function mayBeApplied(error: unknown): boolean {
  if (!(error instanceof TransportError)) return true;
  return !(error instanceof NotApplied || ["refused", "identity", "too-large"].includes(error.info.code));
}

/** Returns the problem for a failed call with a change. `check` replaces its advice if the outcome is unknown. */
export function failedChange(
  error: unknown,
  problem: Problem,
  check: Pick<Problem, "next" | "helps">,
): Problem {
  const { code, message } = problem;
  return mayBeApplied(error) ? withUnknownOutcome({ code, message, ...check }) : problem;
}

/** Clocks drift by at most 10%. */
const slowestRate = 0.9;
/** A reading is renewed once the allowance for drift would take this share of a timeout. */
const driftShareMax = 0.8;
/** Limits the error that a suspension of the receiver causes, because its clock stops meanwhile. */
const readingAgeMaxMs = 10_000;
const readingsMax = 1_024;

/** The last clock reading of each peer. */
export class PeerClocks {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #readings = new Map<NodeId, { readonly time: RunTime; readonly receivedAt: Instant }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  record(node: NodeId, time: RunTime): void {
    this.#readings.delete(node);
    this.#readings.set(node, { time, receivedAt: this.#clock.now() });
    const [oldest] = this.#readings.keys();
    if (oldest !== undefined && this.#readings.size > readingsMax) this.#readings.delete(oldest);
  }

  isRecent(node: NodeId, timeoutMs: number): boolean {
    const ageMs = this.#clock.now() - (this.#readings.get(node)?.receivedAt ?? -Infinity);
    return ageMs <= readingAgeMaxMs && ageMs * (1 - slowestRate) <= timeoutMs * driftShareMax;
  }

  /** Returns the least that the node's clock will show in `timeoutMs`. Without a reading, that time has passed. */
  after(node: NodeId, timeoutMs: number): RunTime {
    const reading = this.#readings.get(node);
    if (reading === undefined) return { run: 0, atMs: 0 };
    const elapsedMs = this.#clock.now() - reading.receivedAt + timeoutMs;
    return { run: reading.time.run, atMs: reading.time.atMs + elapsedMs * slowestRate };
  }
}
