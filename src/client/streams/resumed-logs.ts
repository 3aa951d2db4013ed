/** A followed log that goes on at the next machine, without a line twice. */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import { LogPosition } from "../../model/container/log-position.ts";

/** Each replica has a position of its own: the clocks of their machines differ. */
export class ResumedLogs {
  readonly #query: LogQuery;
  readonly #beganMs = Date.now();
  readonly #positions = new Map<number, LogPosition>();
  /** By replica: earlier lines were told before the last break. */
  #toldUntil = new Map<number, number>();
  #isAgain = false;

  constructor(query: LogQuery) {
    this.#query = query;
  }

  /** What to ask for: at first, and after each break. */
  nextQuery(): LogQuery {
    const { tail, ...all } = this.#query;
    const isFirst = !this.#isAgain;
    this.#isAgain = true;
    this.#toldUntil = new Map(
      [...this.#positions].map(([replica, at]) => [replica, at.resume<LogQuery>(all).sinceMs ?? 0]),
    );
    if (this.#toldUntil.size > 0) return { ...all, sinceMs: Math.min(...this.#toldUntil.values()) };
    // No line gives a time to go on from, and "none of the old ones" would lose those of the break.
    return tail === 0 && !isFirst ? { ...all, sinceMs: this.#beganMs } : this.#query;
  }

  /** Whether the line is to be told; it counts as told then. */
  isNew(line: ReplicaLogLine): boolean {
    if (line.atMs < (this.#toldUntil.get(line.replica) ?? 0)) return false;
    const position = this.#positions.get(line.replica) ?? new LogPosition();
    this.#positions.set(line.replica, position);
    if (position.isKnown(line)) return false;
    // From here on all is news, also from a machine whose clock is behind.
    this.#toldUntil.delete(line.replica);
    position.passed(line);
    return true;
  }
}
