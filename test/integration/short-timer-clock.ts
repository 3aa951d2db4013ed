/** A real clock whose timers fire early, for code that checks periodically or waits for a packet that was dropped. */
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import type { Clock } from "../../src/ports/clock.ts";
import { isLong } from "../rounds.ts";

/**
 * Returns a clock whose timers fire after `longestMs` at the latest; the long run keeps the production timers.
 * `now()` is the real time, so a fallback that is due after minutes cannot hide a fault of the quick path.
 */
export function shortTimerClock(longestMs: number): Clock {
  const system = new SystemClock();
  if (isLong) return system;
  return {
    now: () => system.now(),
    wallMs: () => system.wallMs(),
    at: (when, callback) => system.at(Math.min(when, system.now() + longestMs), callback),
  };
}
