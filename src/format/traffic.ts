/** Formats the figures of a deployment's requests for `muster stats` and both dashboards. */
import type { Traffic } from "../model/ingress/traffic.ts";
import { formatLatency } from "./duration.ts";

export const trafficTitles = ["requests/s", "server errors", "median", "p95"] as const;

/** Returns one text for each of `trafficTitles`. */
export function formatTraffic({
  requestsPerSecond,
  errorsPerSecond,
  medianMs,
  p95Ms,
}: Traffic): readonly string[] {
  const percent = errorsPerSecond && Number(((100 * errorsPerSecond) / requestsPerSecond).toPrecision(2));
  const latencies = [medianMs, p95Ms].map((ms) => (ms === undefined ? "-" : formatLatency(ms)));
  return [`${requestsPerSecond}`, `${percent}%`, ...latencies];
}
