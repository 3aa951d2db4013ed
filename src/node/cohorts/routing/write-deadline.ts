/**
 * The deadline of a request that changes a deployment, a store or a document. Each step of a request has its
 * own timeout, but a request can have many steps, and can wait behind other requests.
 */
import { writeDeadlineMs, type WriteOptions, type WaitingClient } from "../../../api/writes.ts";
import { refused, type Outcome } from "../../../model/outcome.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import {
  givenUpProblem,
  afterUnknownAttempt,
  ProblemError,
  withUnknownOutcome,
  type Problem,
} from "../../../model/problems/problem.ts";
import type { Clock } from "../../../ports/clock.ts";

export type WithDeadline<Options = WriteOptions> = Options & { readonly deadline: WriteDeadline };

/** Each method throws once the request has been cancelled, which ends the request's remaining steps. */
export interface WriteDeadline {
  readonly startedAt: number;
  throwIfCancelled(): void;
  /** Cancels the request if its caller has stopped waiting. Await this before each step that changes something. */
  beginWrite(): Promise<void>;
  /** Notes that an attempt may take effect. Any later error of the request then says so. */
  noteUnknownOutcome(): void;
}

export class PendingWrites {
  readonly #clock: Clock;
  readonly #running = new Set<WriteDeadline>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The start of the oldest request that is still in one of its steps, even if it has been answered. */
  get oldestStartedAt(): number | undefined {
    return this.#running.values().next().value?.startedAt;
  }

  /**
   * Returns the result of `request`, or an error at the deadline. The step in progress then runs to its end,
   * but no further write begins. `subject` names the object in the error.
   */
  run<Options extends WaitingClient, T>(
    subject: string,
    options: Options,
    request: (options: WithDeadline<Options>) => Promise<Outcome<T, Problem>>,
  ): Promise<Outcome<T, Problem>> {
    const { promise, resolve, reject } = Promise.withResolvers<Outcome<T, Problem>>();
    const startedAt = this.#clock.now();
    let hasWritten = false;
    let isInDoubt = false;
    let isCancelled = false;
    const fail = (problem: Problem): void =>
      resolve(refused(isInDoubt ? afterUnknownAttempt(problem) : problem));
    const cancel = (problem: Problem): void => {
      isCancelled = true;
      fail(problem);
    };
    const timeOut = (): void => cancel(timedOut(subject, hasWritten));
    const deadline: WriteDeadline = {
      startedAt,
      throwIfCancelled() {
        if (isCancelled) throw new Error("the request has already been answered");
      },
      beginWrite: async () => {
        if ((await options.isGivenUp?.()) === true) cancel(givenUpProblem);
        // After a pause of the agent, this step may run before the timer.
        if (this.#clock.now() >= startedAt + writeDeadlineMs) timeOut();
        deadline.throwIfCancelled();
        hasWritten = true;
      },
      noteUnknownOutcome() {
        isInDoubt = true;
      },
    };
    const running = request({ ...options, deadline }).then(
      (outcome) => (outcome.ok ? resolve(outcome) : fail(outcome.error)),
      (error: unknown) => (isInDoubt && error instanceof ProblemError ? fail(error.problem) : reject(error)),
    );
    const stopTimer = this.#clock.at(startedAt + writeDeadlineMs, timeOut);
    this.#running.add(deadline);
    void running.finally(() => {
      stopTimer();
      this.#running.delete(deadline);
    });
    return promise;
  }
}

function timedOut(subject: string, hasWritten: boolean): Problem {
  const retry = hasWritten ? "check its state before you try again" : "try again, or use another node";
  const problem: Problem = {
    code: "no-steward",
    message: `the request to change ${subject} timed out after ${writeDeadlineMs / 1_000} s`,
    ...advise`${retry}; ${{ kind: "list-nodes" }} shows which nodes are down or stalled`,
  };
  return hasWritten
    ? withUnknownOutcome(problem)
    : { ...problem, message: `${problem.message}; nothing was changed` };
}
