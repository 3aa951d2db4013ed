/** Options and response that the API's writes share. */
import type { Advice } from "../model/advice.ts";
import type { DeploymentId } from "../model/ids.ts";
import type { Confinement } from "../model/rights/confinement.ts";

/** The answer to a write that is durable on a majority of its cohort. */
export interface WriteAnswer {
  readonly deployment: DeploymentId;
  readonly templateHash: string;
  readonly desired: number;
  /** False when the deployment already was exactly so. */
  readonly changed: boolean;
  /** The epoch and log index at which it is durable. */
  readonly epoch: number;
  readonly index: number;
  /** Of a job: the number of the run that this write began or ended. */
  readonly run?: number;
  /** What the user should know, such as "two nodes: no loss is tolerated". */
  readonly notes: readonly string[];
  /** The commands that the notes name, as data. */
  readonly helps?: readonly Advice[];
}

export interface WriteOptions extends Confinement {
  /** Repeating a request with the same id changes nothing twice; 1 to 64 characters. */
  readonly requestId: string;
  /** The caller's name, for the history; without one it says "user". */
  readonly by?: string;
  /** Whether the caller has stopped waiting, and may have asked for something else since: then no change begins. */
  readonly isGivenUp?: () => Promise<boolean>;
}
