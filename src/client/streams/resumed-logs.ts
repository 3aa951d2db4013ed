/** The position in a followed log, so that the stream can resume through another agent without duplicates. */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import { LogPosition } from "../../model/container/log-position.ts";

/** How far one replica's lines may lag behind another's in a stream with `history` and `tail`. */
const lagMaxMs = 300_000;

/** Each replica has its own position, because the nodes' clocks differ. */
export class ResumedLogs {
  readonly #query: LogQuery;
  readonly #beganMs = Date.now();
  readonly #positions = new Map<string, LogPosition>();
  /** For each replica, the time before which all lines were delivered before the last disconnect. */
  #deliveredUntil = new Map<string, number>();
  #isAgain = false;

  constructor(query: LogQuery) {
    this.#query = query;
  }

  /** Returns the query for the first request or for a reconnect. */
  nextQuery(): LogQuery {
    const { tail, ...all } = this.#query;
    const isFirst = !this.#isAgain;
    this.#isAgain = true;
    this.#deliveredUntil = new Map(
      [...this.#positions].map(([replica, at]) => [replica, at.resume<LogQuery>(all).sinceMs ?? 0]),
    );
    const times = [...this.#deliveredUntil.values()];
    // A removed replica's last line may be days old, and the agent would send everything since then again.
    const earliestMs = all.history === true && tail !== undefined ? Math.max(...times) - lagMaxMs : 0;
    if (times.length > 0) return { ...all, sinceMs: Math.max(earliestMs, Math.min(...times)) };
    // No line has arrived yet, so resume from the time at which following began. Repeating `tail: 0` would
    // lose the lines written during the disconnect.
    return tail === 0 && !isFirst ? { ...all, sinceMs: this.#beganMs } : this.#query;
  }

  /** Returns whether the line has not been delivered yet, and marks it as delivered. */
  isNew(line: ReplicaLogLine): boolean {
    // The time of such a note says nothing about any replica's log.
    if (line.isNote === true && this.#query.history === true) return true;
    const replica = `${line.name}/${line.replica}`;
    if (line.atMs < (this.#deliveredUntil.get(replica) ?? 0)) return false;
    const position = this.#positions.get(replica) ?? new LogPosition();
    this.#positions.set(replica, position);
    if (position.isKnown(line)) return false;
    // All later lines are new, even if they come from a node whose clock is behind.
    this.#deliveredUntil.delete(replica);
    position.passed(line);
    return true;
  }
}
