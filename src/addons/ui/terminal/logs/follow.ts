/** Streams a deployment's log while the log page is open. */
import type { MusterClient } from "../../../../client/muster-client.ts";
import { sleep } from "../../../../client/sleep.ts";
import { isLogWarning } from "../../../../format/log-origin.ts";
import { formatFailure } from "../format-failure.ts";
import type { LogSource } from "../state.ts";
import { entryOf, logLinesMax, type LogEntry } from "./log.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";

/** Maximum number of past lines to load per replica when the page opens. */
const logTailMax = 1_000;
const batchMs = 100;
const retryMs = 2_000;

export interface LogBatch {
  /** Whether the entries replace all earlier ones. */
  readonly isReset: boolean;
  readonly entries: readonly LogEntry[];
  /** The error that has interrupted the stream, if any. */
  readonly problem: string | undefined;
  /** The notes about missing nodes. */
  readonly warning?: string;
}

/**
 * Follows a log until the signal aborts. Lines are delivered in batches, so a flooding log causes at most ten
 * frames per second.
 */
export async function followLog(
  client: Pick<MusterClient, "logs">,
  { key, container, isEnded, replicas, version }: LogSource,
  { signal, onBatch }: { readonly signal: AbortSignal; readonly onBatch: (batch: LogBatch) => void },
): Promise<void> {
  const tail = Math.min(logTailMax, Math.ceil(logLinesMax / Math.max(1, replicas)));
  const query = {
    signal,
    ...(isEnded ? { follow: false, previous: true } : { follow: true, history: true, tail }),
    ...omitUndefined({ container, version }),
  };
  let id = 0;
  while (!signal.aborted) {
    let entries: LogEntry[] = [];
    const warnings = new Set<string>();
    let sinceMs = 0;
    let isFirst = true;
    let timer: Timer | undefined;
    const flush = (problem?: string): void => {
      clearTimeout(timer);
      timer = undefined;
      const isReset = isFirst && entries.length > 0;
      if (!signal.aborted) onBatch({ isReset, entries, problem, warning: [...warnings].join("; ") });
      isFirst &&= !isReset;
      entries = [];
    };
    try {
      // An empty log produces no lines. Flush after a delay anyway, so that the page stops showing
      // "Loading…".
      timer = setTimeout(flush, 5 * batchMs);
      for await (const line of client.logs(key, query)) {
        if (isFirst && entries.length === 0) timer = void clearTimeout(timer);
        if (!isEnded && isLogWarning(line)) warnings.add(line.text);
        else entries.push(entryOf((id += 1), line));
        if (line.isNote !== true) sinceMs = Math.max(sinceMs, line.atMs + 1);
        if (entries.length >= logLinesMax) flush();
        timer ??= setTimeout(flush, batchMs);
      }
      flush();
      if (isEnded || version !== undefined) return;
      // The job has finished, or the deployment is deleted. Load the history again only if there is new output.
      const probe = { signal, sinceMs, follow: false, tail: 1, ...omitUndefined({ container }) };
      for (let hasNew = false; !hasNew && !signal.aborted;) {
        await sleep(retryMs, signal);
        const lines = await Array.fromAsync(client.logs(key, probe)).catch(() => []);
        hasNew = lines.some(({ isNote }) => isNote !== true);
      }
      continue;
    } catch (error) {
      if (!signal.aborted) flush(formatFailure(error));
    } finally {
      clearTimeout(timer);
    }
    await sleep(retryMs, signal);
  }
}
