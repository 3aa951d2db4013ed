/** Options and response that the API's writes share. */
import type { Confinement } from "../model/permissions/confinement.ts";

export type { WriteResponse } from "../model/cohort/write-response.ts";

/** An agent answers a write to a deployment, store or document within this time. Clients must wait longer. */
export const writeDeadlineMs = 30_000;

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
  /** Called before a write that changes the version, with its description for the audit log. */
  readonly describe?: ((change: string) => void) | undefined;
}
