import type { Clock } from "../../ports/clock.ts";

/** The machine's clocks and timers. Timers keep the process alive until they fire or are cancelled. */
export class SystemClock implements Clock {
  now(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }

  at(when: number, callback: () => void): () => void {
    let cancel = (): void => {};
    /**
     * The `Clock` port must never fire before `when`. `setTimeout` may fire a millisecond early and waits at
     * most `delayMaxMs`, so the timer is set again until the time has come.
     */
    const wait = (): void => {
      const delayMs = when - performance.now();
      // Use `setImmediate` if the callback is already due, because the shortest timer takes a millisecond.
      if (delayMs <= 0) {
        const due = setImmediate(callback);
        cancel = () => clearImmediate(due);
        return;
      }
      const timer = setTimeout(
        () => (performance.now() >= when ? callback() : wait()),
        Math.min(Math.ceil(delayMs), delayMaxMs),
      );
      cancel = () => clearTimeout(timer);
    };
    wait();
    return () => cancel();
  }
}

/** The maximum delay of `setTimeout`. Longer delays fire immediately. */
const delayMaxMs = 2_147_483_647;
