/**
 * The deadline of a request that changes a deployment, a store or a document. Each step of a request has its
 * own timeout, but a request can have many steps, and can wait behind other requests.
 */
import { writeDeadlineMs, type WriteOptions } from "../../../api/writes.ts";
import { refused, type Outcome } from "../../../model/outcome.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { givenUpProblem, type Problem } from "../../../model/problems/problem.ts";
import type { Clock } from "../../../ports/clock.ts";

type Caller = Pick<WriteOptions, "isGivenUp">;

export type WithDeadline<Options = WriteOptions> = Options & { readonly deadline: WriteDeadline };

/** Each method throws once the request has been cancelled, which ends the request's remaining steps. */
export interface WriteDeadline {
  readonly startedAt: number;
  throwIfCancelled(): void;
  /** Cancels the request if the caller has stopped waiting. */
  checkCaller(): Promise<void>;
  /** Notes that the request may take effect. Call this directly before each step that changes something. */
  beginWrite(): void;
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
  run<Options extends Caller, T>(
    subject: string,
    options: Options,
    request: (options: WithDeadline<Options>) => Promise<Outcome<T, Problem>>,
  ): Promise<Outcome<T, Problem>> {
    const { promise, resolve, reject } = Promise.withResolvers<Outcome<T, Problem>>();
    const startedAt = this.#clock.now();
    let hasWritten = false;
    let isCancelled = false;
    const cancel = (problem: Problem): void => {
      isCancelled = true;
      resolve(refused(problem));
    };
    const deadline: WriteDeadline = {
      startedAt,
      throwIfCancelled() {
        if (isCancelled) throw new Error("the request has already been answered");
      },
      async checkCaller() {
        if ((await options.isGivenUp?.()) === true) cancel(givenUpProblem);
        deadline.throwIfCancelled();
      },
      beginWrite() {
        deadline.throwIfCancelled();
        hasWritten = true;
      },
    };
    const running = request({ ...options, deadline });
    const stopTimer = this.#clock.at(startedAt + writeDeadlineMs, () =>
      cancel(timedOut(subject, hasWritten)),
    );
    this.#running.add(deadline);
    void running.then(resolve, reject).finally(() => {
      stopTimer();
      this.#running.delete(deadline);
    });
    return promise;
  }
}

function timedOut(subject: string, hasWritten: boolean): Problem {
  const result = hasWritten
    ? "the change may have been applied, or may still take effect"
    : "nothing was changed";
  const retry = hasWritten ? "check its state before you try again" : "try again, or use another node";
  return {
    code: "no-steward",
    message: `the request to change ${subject} timed out after ${writeDeadlineMs / 1_000} s; ${result}`,
    ...advise`${retry}; ${{ kind: "list-nodes" }} shows which nodes are down or stalled`,
  };
}
