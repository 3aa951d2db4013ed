/** The position in a followed log, so that the stream can resume through another agent without duplicates. */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import { LogPosition } from "../../model/container/log-position.ts";

/** Each replica has its own position, because the nodes' clocks differ. */
export class ResumedLogs {
  readonly #query: LogQuery;
  readonly #beganMs = Date.now();
  readonly #positions = new Map<number, LogPosition>();
  /** For each replica, the time before which all lines were delivered before the last disconnect. */
  #deliveredUntil = new Map<number, number>();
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
    if (this.#deliveredUntil.size > 0) return { ...all, sinceMs: Math.min(...this.#deliveredUntil.values()) };
    // No line has arrived yet, so resume from the time at which following began. Repeating `tail: 0` would
    // lose the lines written during the disconnect.
    return tail === 0 && !isFirst ? { ...all, sinceMs: this.#beganMs } : this.#query;
  }

  /** Returns whether the line has not been delivered yet, and marks it as delivered. */
  isNew(line: ReplicaLogLine): boolean {
    if (line.atMs < (this.#deliveredUntil.get(line.replica) ?? 0)) return false;
    const position = this.#positions.get(line.replica) ?? new LogPosition();
    this.#positions.set(line.replica, position);
    if (position.isKnown(line)) return false;
    // All later lines are new, even if they come from a node whose clock is behind.
    this.#deliveredUntil.delete(line.replica);
    position.passed(line);
    return true;
  }
}
