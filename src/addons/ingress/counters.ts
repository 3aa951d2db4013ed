/** Reads the counters of HAProxy's backends, for `muster ingress`. */
import type { Counters } from "../../model/ingress/status.ts";
import { readStatistics, type SendCommand } from "./haproxy/master.ts";

export interface ProxyCounters {
  /** Uptime of the HAProxy worker process. Each reload starts a new worker, whose counters start at zero. */
  readonly countedMs: number;
  readonly byBackend: ReadonlyMap<string, Counters>;
}

/** Returns the counters by backend. Rejects if the response has no counters. */
export async function readCounters(send: SendCommand): Promise<ProxyCounters> {
  const [info, rows] = await Promise.all([send("show info"), readStatistics(send, 2)]);
  const seconds = /^Uptime_sec: (\d+)$/m.exec(info)?.[1];
  if (seconds === undefined) throw new Error(`HAProxy returned no uptime: ${info.slice(0, 200)}`);
  const byBackend = new Map<string, Counters>();
  for (const text of rows) {
    const count = (column: string): number => Number(text(column)) || 0;
    const isHttp = text("mode") === "http";
    byBackend.set(text("pxname"), {
      requests: count("stot"),
      clientErrors: count("hrsp_4xx"),
      errors: count(isHttp ? "hrsp_5xx" : "econ"),
      // HAProxy counts some disconnects twice, for example on a Unix socket in version 2.6.
      ...(isHttp ? { abandoned: Math.min(count("cli_abrt"), count("stot")) } : {}),
      meanMs: count(isHttp ? "rtime" : "ctime"),
      longestMs: count(isHttp ? "rtime_max" : "ctime_max"),
    });
  }
  return { countedMs: Number(seconds) * 1000, byBackend };
}
