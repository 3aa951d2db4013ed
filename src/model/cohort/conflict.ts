/** The accepted changes that a merge or a disk rollback has discarded, until a user has dealt with them. */
import type { Cause } from "../causes/cause.ts";
import type { Advice } from "../problems/advice.ts";

export interface Conflict {
  /** Wall-clock time of the event that records the conflict, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly cause: Cause;
  /** The commands that apply the discarded change again. */
  readonly helps: readonly Advice[];
}

/**
 * A change that is lost with its lineage, and is no part of the spec that the lineage hands over. `atMs` is the time
 * of its event there, by which the winner recognizes a change that it has too.
 */
export interface LostChange extends Conflict {
  /** Nothing is lost if the winner has this version. */
  readonly templateHash?: string;
  /** Nothing is lost if the winner's updates are in this state. */
  readonly isPaused?: boolean;
}

/** Returns `NAMESPACE/NAME` from the subject of the warning `discarded-change`, such as `the store shop/web`. */
export function objectNameOf(subject: string): string {
  return subject.replace(/^the \w+ /, "");
}
