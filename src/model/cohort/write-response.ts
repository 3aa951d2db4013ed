import type { DeploymentId } from "../ids.ts";
import type { Advice } from "../problems/advice.ts";

/** The response to a write, sent once the write is durable on a majority of the cohort. */
export interface WriteResponse {
  readonly deployment: DeploymentId;
  readonly templateHash: string;
  readonly desired: number;
  /** False if the write changed nothing. */
  readonly changed: boolean;
  /**
   * The epoch of the deployment's Raft group. Together, `epoch` and the log index `index` identify the
   * committed write.
   */
  readonly epoch: number;
  readonly index: number;
  /** For jobs: the number of the run that this write started or stopped. */
  readonly run?: number;
  /** Warnings and remarks for the user, such as that two nodes tolerate no failure. */
  readonly notes: readonly string[];
  /** The commands that the notes suggest, in structured form. */
  readonly helps?: readonly Advice[];
  /** Only between nodes: the ingresses must confirm the declaration before it succeeds. */
  readonly isUnconfirmed?: true;
}
