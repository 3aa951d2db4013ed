/**
 * Tracking of which Raft members have caught up with the leader's log. Only such a member may be promoted to
 * voter, or be relied on when other voters are removed.
 */
import type { NodeId } from "../../../model/ids.ts";
import type { RaftStatus } from "../../../core/consensus/raw-node.ts";

/** A member within this many entries of the commit index counts as caught up. */
const caughtUpEntries = 64;

export class MemberProgress {
  /** Whether each member has caught up, as last reported to the cohort state machine. */
  readonly #caughtUp = new Map<NodeId, boolean>();

  /** True if all members had caught up at the last call of `changes`. */
  get isAllCaughtUp(): boolean {
    return this.#caughtUp.size > 0 && [...this.#caughtUp.values()].every(Boolean);
  }

  clear(): void {
    this.#caughtUp.clear();
  }

  /** Returns the members that have caught up or fallen behind since the last call. */
  changes({
    progress,
    conf,
    commit,
  }: RaftStatus): readonly { readonly node: NodeId; readonly caughtUp: boolean }[] {
    const members = [...conf.voters, ...conf.learners];
    for (const node of this.#caughtUp.keys()) if (!members.includes(node)) this.#caughtUp.delete(node);
    return members.flatMap((node) => {
      const match = progress.get(node)?.match ?? 0;
      const caughtUp = match > 0 && commit - match <= caughtUpEntries;
      if (this.#caughtUp.get(node) === caughtUp) return [];
      this.#caughtUp.set(node, caughtUp);
      return [{ node, caughtUp }];
    });
  }
}
