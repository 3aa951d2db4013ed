/**
 * Reads HAProxy's counters from its runtime socket. The columns are described under "CSV format" in HAProxy's
 * management guide.
 */
import type { Counters } from "../../model/ingress/status.ts";

export interface ProxyCounters {
  /** Uptime of the HAProxy worker process. Each reload starts a new worker, whose counters start at zero. */
  readonly countedMs: number;
  readonly byBackend: ReadonlyMap<string, Counters>;
}

/**
 * Returns the counters by backend. `send` sends one command to the runtime socket. Rejects if the response has
 * no counters.
 */
export async function readCounters(send: (command: string) => Promise<string>): Promise<ProxyCounters> {
  // `-1 2 -1` selects the statistics row of each backend, and no frontend or server rows.
  const [info, stat] = await Promise.all([send("show info"), send("show stat -1 2 -1")]);
  const seconds = /^Uptime_sec: (\d+)$/m.exec(info)?.[1];
  const [head = "", ...rows] = stat.trim().split("\n");
  if (seconds === undefined || !head.startsWith("# pxname,"))
    throw new Error(`HAProxy returned no counters: ${head.slice(0, 200)}`);
  const columns = head.slice("# ".length).split(",");
  const byBackend = new Map<string, Counters>();
  for (const row of rows) {
    // Splitting at commas is safe. HAProxy quotes only descriptions and the texts of server checks, and these
    // backend rows have neither.
    const cells = row.split(",");
    const text = (column: string): string => cells[columns.indexOf(column)] ?? "";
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
