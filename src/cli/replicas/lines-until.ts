import type { ReplicaLogLine } from "../../api/containers.ts";

/** Yields the lines before `untilMs`, and all notes. With `tail`, yields only that many of each replica's last lines. */
export async function* linesUntil(
  lines: AsyncIterable<ReplicaLogLine>,
  untilMs: number,
  tail: number | undefined,
): AsyncGenerator<ReplicaLogLine> {
  /** A Set keeps the order of the lines, and removes its oldest entry in constant time. */
  const kept = new Set<ReplicaLogLine>();
  const byReplica = new Map<string, Set<ReplicaLogLine>>();
  for await (const line of lines) {
    if (line.isNote !== true && line.atMs >= untilMs) continue;
    if (tail === undefined) {
      yield line;
      continue;
    }
    kept.add(line);
    if (line.isNote === true) continue;
    const key = `${line.name}/${line.replica}`;
    const own = (byReplica.get(key) ?? new Set()).add(line);
    byReplica.set(key, own);
    const [oldest = line] = own;
    if (own.size > tail) for (const set of [own, kept]) set.delete(oldest);
  }
  yield* kept;
}
