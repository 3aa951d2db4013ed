/**
 * The interface that every protocol core implements. A core is a pure state machine: it takes an input and
 * the time, and returns effects. The same code runs under the node's driver and in the simulator.
 */

/** Milliseconds on a monotonic clock with an origin chosen by the driver. Only differences are meaningful. */
export type Instant = number;

/**
 * A deterministic state machine.
 *
 * The order of the returned effects is a contract: the driver executes them in array order, and starts no
 * effect that follows a `persist` until that write is durable.
 */
export interface Machine<Input, Effect> {
  /**
   * Applies one input and runs to completion. A bad message from a peer produces an event and never throws.
   */
  step(input: Input, now: Instant): readonly Effect[];
  /** Returns the time of the next step with `{ kind: "timeout" }`, or undefined if no timer is needed. */
  deadline(): Instant | undefined;
}
