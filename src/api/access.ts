/** The API for access grants. */
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { AccessChange, Grant, GrantRequest } from "../model/permissions/access.ts";
import type { WaitingClient } from "./writes.ts";

export interface AccessApi {
  /** Returns the grants known to the directory nodes and to this node, sorted by name. */
  list(): Promise<readonly Grant[]>;
  /** Returns the names whose access this node knows to be revoked. */
  revokedNames(): readonly string[];
  /** Replaces the user's grant. `by` is the caller's name. */
  add(
    wanted: GrantRequest,
    options: { readonly by: string } & WaitingClient,
  ): Promise<Outcome<AccessChange, Problem>>;
  remove(name: string, client?: WaitingClient): Promise<Outcome<AccessChange, Problem>>;
  /**
   * Returns the grants that this node enforces, sorted by name, without expired tokens. After the agent
   * starts, the list is empty until the node has synced with its peers or has found that it has no peers.
   */
  current(): readonly Grant[];
  /** Returns whether this node has synced the grants with its peers since it started. */
  hasCaughtUp(): boolean;
  /**
   * Registers a listener that is called when `current` may have changed. A change is acknowledged only after
   * all listeners have returned.
   */
  listen(listener: () => void): void;
}
