/** The add-on's parameters that are durations. */
import { expecting } from "../addon.ts";

export const intervalFault = expecting(/^[1-9]\d{0,3}[sm]$/, "seconds or minutes, such as 30s or 5m");

export function intervalMs(text: string): number {
  return Number.parseInt(text, 10) * (text.endsWith("m") ? 60_000 : 1000);
}
