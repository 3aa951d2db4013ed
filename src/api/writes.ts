/** Options and response that the API's writes share. */
import type { Advice } from "../model/problems/advice.ts";
import type { DeploymentId } from "../model/ids.ts";
import type { Confinement } from "../model/permissions/confinement.ts";

/** An agent answers a write to a deployment, store or document within this time. Clients must wait longer. */
export const writeDeadlineMs = 30_000;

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
}

export interface WaitingClient {
  /**
   * Returns true if the caller has stopped waiting for the response. Such a write is skipped, because it
   * could overwrite a newer request from the same caller.
   */
  readonly isGivenUp?: (() => Promise<boolean>) | undefined;
}

export interface WriteOptions extends Confinement, WaitingClient {
  /** Idempotency key of 1 to 64 characters. A repeated request with the same id is applied only once. */
  readonly requestId: string;
  /** The caller's name, for the history. Defaults to "user". */
  readonly by?: string;
}
