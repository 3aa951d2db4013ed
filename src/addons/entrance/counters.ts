/** HAProxy's own counters, by its runtime socket. The columns are those of "CSV format" in its management guide. */
import type { Counters } from "../../model/entrance/status.ts";

export interface Counted {
  /** The age of the worker: each reload starts a new one, which counts from zero. */
  readonly countedMs: number;
  readonly byBackend: ReadonlyMap<string, Counters>;
}

/** `ask` sends one command to the runtime socket. Rejects when the proxy does not answer with counters. */
export async function readCounters(ask: (command: string) => Promise<string>): Promise<Counted> {
  // All proxies, of them only the backends' own rows.
  const [info, stat] = await Promise.all([ask("show info"), ask("show stat -1 2 -1")]);
  const seconds = /^Uptime_sec: (\d+)$/m.exec(info)?.[1];
  const [head = "", ...rows] = stat.trim().split("\n");
  if (seconds === undefined || !head.startsWith("# pxname,"))
    throw new Error(`the proxy answers without counters: ${head.slice(0, 200)}`);
  const columns = head.slice("# ".length).split(",");
  const byBackend = new Map<string, Counters>();
  for (const row of rows) {
    // Only descriptions and the words of a server's check are quoted, and a backend here has neither.
    const cells = row.split(",");
    const text = (column: string): string => cells[columns.indexOf(column)] ?? "";
    const count = (column: string): number => Number(text(column)) || 0;
    const isHttp = text("mode") === "http";
    byBackend.set(text("pxname"), {
      requests: count("stot"),
      clientErrors: count("hrsp_4xx"),
      errors: count(isHttp ? "hrsp_5xx" : "econ"),
      meanMs: count(isHttp ? "rtime" : "ctime"),
      longestMs: count(isHttp ? "rtime_max" : "ctime_max"),
    });
  }
  return { countedMs: Number(seconds) * 1000, byBackend };
}
