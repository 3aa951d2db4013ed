import { setTimeout } from "node:timers/promises";

/**
 * Resolves after `ms` of real time, or as soon as `signal` aborts. It never rejects.
 * The agent uses `pause` from `ports/clock.ts` instead, so that the simulator controls its time.
 */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return setTimeout(ms, undefined, { signal }).catch(() => {});
}
