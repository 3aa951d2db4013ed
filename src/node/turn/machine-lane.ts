/**
 * The driver of one state machine, called its lane. The lane queues the state machine's inputs into turns,
 * manages its timer, and executes its effects in order.
 */
import type { Instant, Machine } from "../../core/machine.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Turn, Work } from "./turn.ts";

export interface LanePorts {
  readonly turn: Turn;
  readonly clock: Clock;
}

export interface LaneOptions<Input, Effect> {
  readonly machine: Machine<Input, Effect>;
  /** The input to feed when the state machine's deadline is reached. */
  readonly timeout: Input;
  /** Returns the input that precedes any other after the wall clock was set. The offset is to an `Instant`. */
  readonly wallClockSet?: (offsetMs: number) => Input;
  /** Translates an effect into a durable write or an action. */
  readonly work: (effect: Effect) => Work;
  /** Called after each step, once its effects have been dispatched. */
  readonly stepped?: () => void;
  /**
   * Called when the state machine throws, after the lane has closed. Without this callback the exception
   * propagates.
   */
  readonly onFailure?: (error: unknown) => void;
}

/** A smaller change of the wall clock against the monotonic clock is ignored. */
const wallStepMs = 100;

export class MachineLane<Input, Effect> {
  readonly #ports: LanePorts;
  readonly #options: LaneOptions<Input, Effect>;
  #timerAt: Instant | undefined;
  #cancelTimer: (() => void) | undefined;
  #wallOffsetMs: number;
  #isClosed = false;

  constructor(ports: LanePorts, options: LaneOptions<Input, Effect>) {
    this.#ports = ports;
    this.#options = options;
    this.#wallOffsetMs = ports.clock.wallMs() - ports.clock.now();
  }

  feed(input: Input): void {
    this.feedWith(() => input);
  }

  /**
   * Like `feed`, but builds the input right before the step, so that the state cannot change in between. If
   * `make` returns undefined, the step is skipped.
   */
  feedWith(make: () => Input | undefined): void {
    if (this.#isClosed) return;
    this.#ports.turn.enqueue(() => {
      this.#followWallClock();
      const input = this.#isClosed ? undefined : make();
      if (input !== undefined) this.#step(input);
    });
  }

  /** Resolves when all earlier inputs have been processed. */
  async processed(): Promise<void> {
    await new Promise<void>((resolve) => {
      if (this.#isClosed) resolve();
      else this.#ports.turn.enqueue(resolve);
    });
  }

  /**
   * Reads state after all earlier inputs have been processed. Resolves once that state is durable, so the
   * result is safe to send to other nodes.
   */
  async readDurable<T>(read: () => T): Promise<T> {
    return new Promise<T>((resolve) => {
      if (this.#isClosed) return resolve(read());
      this.#ports.turn.enqueue(() => {
        const found = read();
        this.#ports.turn.runEffects(this, [{ kind: "do", run: () => resolve(found) }]);
      });
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #followWallClock(): void {
    const [{ clock }, { wallClockSet }] = [this.#ports, this.#options];
    if (wallClockSet === undefined) return;
    const offsetMs = clock.wallMs() - clock.now();
    if (Math.abs(offsetMs - this.#wallOffsetMs) < wallStepMs) return;
    this.#wallOffsetMs = offsetMs;
    this.#step(wallClockSet(offsetMs));
  }

  #step(input: Input): void {
    if (this.#isClosed) return;
    const { machine, work, stepped, onFailure } = this.#options;
    let effects: readonly Effect[];
    try {
      effects = machine.step(input, this.#ports.clock.now());
    } catch (error) {
      this.close();
      if (onFailure === undefined) throw error;
      onFailure(error);
      return;
    }
    if (effects.length > 0) this.#ports.turn.runEffects(this, effects.map(work));
    this.#rearm();
    stepped?.();
  }

  #rearm(): void {
    const deadline = this.#options.machine.deadline();
    if (deadline === this.#timerAt && this.#cancelTimer !== undefined) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#timerAt = deadline;
    if (deadline === undefined || this.#isClosed) return;
    this.#cancelTimer = this.#ports.clock.at(deadline, () => {
      this.#cancelTimer = undefined;
      this.#timerAt = undefined;
      this.feed(this.#options.timeout);
    });
  }
}
