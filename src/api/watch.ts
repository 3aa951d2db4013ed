/** The API for watch streams. */
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type { Versions, WatchKind, WatchLine, WatchRequest } from "../model/watch.ts";

export interface RoutesQuery {
  /** `NAMESPACE/NAME`. */
  readonly program: string;
  readonly have: Versions;
  readonly signal: AbortSignal;
}

export interface WatchQuery extends Omit<WatchRequest, "kinds" | "program"> {
  readonly kinds?: readonly WatchKind[];
  /** The namespaces that the caller may see; absent: all. Of the others the stream says nothing, whatever `have` names. */
  readonly within?: readonly string[];
  readonly signal: AbortSignal;
}

export interface WatchApi {
  /** Lines, several at a time, until the signal aborts or the agent ends. Refused with `too-many-requests`. */
  open(query: WatchQuery): Outcome<AsyncIterable<readonly WatchLine[]>, Problem>;
  /** The same for the routes of one program. */
  routes(query: RoutesQuery): Outcome<AsyncIterable<readonly WatchLine[]>, Problem>;
  /** False when no open stream of the program, or of any where it is undefined, has told this number. */
  took(n: number, program: string | undefined): boolean;
}
