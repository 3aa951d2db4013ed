/** What consensus says of a group, as its cohort and its users are told. */
import type { RaftStatus } from "../../core/consensus/raw-node.ts";
import type { NodeId } from "../../model/ids.ts";

/** What consensus knows that the cohort's state does not. */
export interface GroupStatus {
  readonly term: number;
  readonly leader: NodeId | undefined;
  readonly commitIndex: number;
  readonly voters: readonly NodeId[];
  /** The old voters while the configuration is joint; otherwise empty. */
  readonly votersOutgoing: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** Empty unless this member leads. */
  readonly match: ReadonlyMap<NodeId, number>;
}

export function groupStatusOf(
  { term, leader, commit, conf, progress }: RaftStatus,
  isLeading: boolean,
): GroupStatus {
  const match = isLeading ? [...progress].map(([member, known]) => [member, known.match] as const) : [];
  return {
    ...{ term, leader, commitIndex: commit, voters: conf.voters, votersOutgoing: conf.votersOutgoing },
    learners: [...conf.learners, ...conf.learnersNext],
    match: new Map(match),
  };
}
