/**
 * Ties each real timer to the test file that starts it, for test files that share their modules.
 * A simulation advances only through `setImmediate`, so one that a file leaves running stops with that file.
 */

type Callback = (this: unknown, ...args: unknown[]) => void;

/** Replaces the global timers and `Bun.sleep` with ones that never call back once the next test file has started. */
export function confineTimersToFile(): void {
  for (const name of ["setTimeout", "setInterval", "setImmediate"] as const) {
    const start = globalThis[name] as (callback: Callback, ...rest: unknown[]) => unknown;
    const confined = (callback: Callback, ...rest: unknown[]): unknown => {
      // Under the test runner, `Bun.main` is the current test file.
      const file = Bun.main;
      return start(
        function (...args) {
          if (Bun.main === file) callback.apply(this, args);
          else if (name === "setInterval") clearInterval(this as Timer);
        },
        ...rest,
      );
    };
    Object.assign(globalThis, { [name]: confined });
  }
  const { sleep } = Bun;
  Bun.sleep = (duration) => {
    const file = Bun.main;
    return sleep(duration).then(() => (Bun.main === file ? undefined : new Promise(() => {})));
  };
}
