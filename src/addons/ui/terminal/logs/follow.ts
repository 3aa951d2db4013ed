/** Reads a log for as long as its page is open. */
import type { MusterClient } from "../../../../client/muster-client.ts";
import { sleep } from "../../../../client/sleep.ts";
import { failureWords } from "../failure-words.ts";
import type { LogSource } from "../state.ts";
import { entryOf, logLinesMax, type LogEntry } from "./log.ts";

/** Of each replica, when the page opens. */
export const logTailMax = 1_000;
const gatherMs = 100;
const retryMs = 2_000;

export interface LogNews {
  /** They replace the lines that were told so far. */
  readonly isAnew: boolean;
  readonly entries: readonly LogEntry[];
  /** Why no more comes for now. */
  readonly problem: string | undefined;
}

/** Lines are told in batches, so a program that floods its log costs ten frames a second. */
export async function followLog(
  client: Pick<MusterClient, "logs">,
  { key, container, isEnded, replicas }: LogSource,
  { signal, tell }: { readonly signal: AbortSignal; readonly tell: (news: LogNews) => void },
): Promise<void> {
  const tail = Math.min(logTailMax, Math.ceil(logLinesMax / Math.max(1, replicas)));
  const query = {
    signal,
    ...(isEnded ? { follow: false, previous: true } : { follow: true, tail }),
    ...(container === undefined ? {} : { container }),
  };
  let id = 0;
  while (!signal.aborted) {
    let entries: LogEntry[] = [];
    let isFirst = true;
    let timer: Timer | undefined;
    const flush = (problem?: string): void => {
      clearTimeout(timer);
      timer = undefined;
      const isAnew = isFirst && entries.length > 0;
      if (!signal.aborted) tell({ isAnew, entries, problem });
      isFirst &&= !isAnew;
      entries = [];
    };
    try {
      // A log that is empty says nothing, and the page is to say so.
      timer = setTimeout(flush, 5 * gatherMs);
      for await (const line of client.logs(key, query)) {
        if (isFirst && entries.length === 0) timer = void clearTimeout(timer);
        entries.push(entryOf((id += 1), line));
        if (entries.length >= logLinesMax) flush();
        timer ??= setTimeout(flush, gatherMs);
      }
      flush();
      if (isEnded) return;
    } catch (error) {
      if (!signal.aborted) flush(failureWords(error));
    } finally {
      clearTimeout(timer);
    }
    await sleep(retryMs, signal);
  }
}
