/** Reads the logs of this node's current and removed containers as one stream in time order. */
import { containerLabels } from "../../../core/supervisor/containers/container-ids.ts";
import { logOwnerOf } from "../../../model/container/labels.ts";
import type { LogLine } from "../../../model/container/log-line.ts";
import { awardedHash, unconvertedHash } from "../../../model/deployment/spec-version.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { RuntimeError, type LogReadOptions } from "../../../ports/container-runtime.ts";
import type { ArchivedLog, LogArchive } from "../../../ports/log-archive.ts";
import type {
  HistoryItem,
  HistoryLine,
  HistoryRequest,
  LogSelection,
} from "../../../wire/rpc/log-history.ts";
import { runOf } from "../chosen-container.ts";
import type { LogStreamsPorts } from "../log-streams.ts";
import { mergeByTime } from "./merge-by-time.ts";

export interface LocalHistoryPorts extends LogStreamsPorts {
  readonly logArchive: LogArchive;
}

type Range = Omit<LogReadOptions, "follow">;

/** A long count is sent in parts, so that the reader does not take this node for hung. */
const countedAtOnce = 1_024;

export function slotOf({ name, replica }: Pick<HistoryLine, "name" | "replica">): string {
  return `${name}/${replica}`;
}

/** Returns the selected logs, oldest first. The log of a current container has an unlimited time range. */
export async function localLogs(
  { promiseTable, logArchive }: LocalHistoryPorts,
  { namespace, name, replica, container, templateHash }: LogSelection,
): Promise<readonly ArchivedLog[]> {
  const current = promiseTable.entries().flatMap(({ terms, containers }) =>
    containers.flatMap(({ id, name: own }) => {
      const owner = logOwnerOf(containerLabels(terms, own, 0));
      return owner === undefined || id === undefined ? [] : { ...owner, id, firstMs: 0, lastMs: Infinity };
    }),
  );
  const archived = await logArchive.list();
  const ids = new Set(archived.map(({ id }) => id));
  return [...archived, ...current.filter(({ id }) => !ids.has(id))].filter(
    (log) =>
      log.namespace === namespace &&
      log.name === (name ?? log.name) &&
      log.replica === (replica ?? log.replica) &&
      (container === undefined ? log.isMain : log.container === container) &&
      (templateHash === undefined ||
        unconvertedHash(awardedHash(log.templateHash ?? "")) === unconvertedHash(templateHash)),
  );
}

/**
 * Yields the selected lines. With `tail`, first yields how many lines of each replica will follow, so that
 * the reader can apply `tail` across nodes without a buffer.
 */
export async function* localHistory(
  ports: LocalHistoryPorts,
  { sinceMs, untilMs = Infinity, tail, ...selection }: HistoryRequest,
  signal: AbortSignal,
): AsyncGenerator<HistoryItem> {
  async function* labelled(log: ArchivedLog, range: Range): AsyncGenerator<HistoryLine> {
    const { name, replica, templateHash, run } = log;
    const labels = { name, replica, ...omitUndefined({ templateHash, run }) };
    for await (const line of linesOf(ports, log, range))
      if (line.atMs < untilMs) yield { ...line, ...labels };
  }
  const wanted = new Map<string, number>();
  const sources = [];
  for (const log of (await localLogs(ports, selection)).toReversed()) {
    const slot = slotOf(log);
    // During an update, a replica has two current containers, and either may have the last lines.
    const left = log.lastMs === Infinity ? tail : (wanted.get(slot) ?? tail);
    if (log.lastMs < sinceMs || left === 0) continue;
    const range = { sinceMs, signal, ...omitUndefined({ tail: left }) };
    sources.push({ firstMs: log.firstMs, items: labelled(log, range) });
    if (left === undefined) continue;
    let count = 0;
    for await (const _ of linesOf(ports, log, range))
      if (++count % countedAtOnce === 0) yield { slot, count: countedAtOnce };
    yield { slot, count: count % countedAtOnce };
    wanted.set(slot, Math.max(0, (wanted.get(slot) ?? left) - count));
  }
  yield* mergeByTime(sources.toReversed());
}

/** Yields a log's lines, even if its container has been restarted or removed since the listing. */
async function* linesOf(ports: LocalHistoryPorts, log: ArchivedLog, range: Range): AsyncGenerator<LogLine> {
  if (log.lastMs === Infinity)
    for (const id of new Set([log.id, runOf(ports.promiseTable, log.promise, log.container) ?? log.id]))
      try {
        return yield* ports.runtime.logs(id, { ...range, follow: false });
      } catch (error) {
        if (!(error instanceof RuntimeError) || error.info.code !== "no-such-container") throw error;
      }
  yield* ports.logArchive.read(log.id, range);
}
