import { readFileSync } from "node:fs";

/**
 * Returns CLOCK_BOOTTIME with a resolution of 10 ms. All processes share this clock, and it keeps running
 * during suspend.
 */
export function sinceBootMs(): number {
  return Number(readFileSync("/proc/uptime", "utf8").split(" ")[0]) * 1_000;
}
