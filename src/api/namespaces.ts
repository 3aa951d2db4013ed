/** The API for namespaces and their quotas. */
import type { NamespaceChange, NamespaceView } from "../model/network/network-views.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { Intent, Quota } from "../model/quota/quota.ts";
import type { QuotaOrder } from "../model/quota/verdict.ts";
import type { WaitingClient } from "./writes.ts";

export interface NamespacesApi {
  /** Lists the namespaces that have a deployment or are open (see `set`). Rejects with ProblemError. */
  list(): Promise<readonly NamespaceView[]>;
  /**
   * Opens or closes a namespace. Replicas in open namespaces can connect to each other. Other nodes apply the
   * change within `propagationMs`. Rejects with ProblemError.
   */
  set(namespace: string, isOpen: boolean, client?: WaitingClient): Promise<Outcome<NamespaceChange, Problem>>;
}

export interface QuotasApi {
  /** Lists all namespaces, with the usage of those that have a quota. Rejects with ProblemError. */
  namespaces(): Promise<readonly NamespaceView[]>;
  /** Returns undefined if the namespace has no quota. */
  of(namespace: string): Promise<Quota | undefined>;
  /**
   * Returns the wildcard host names, such as `*.example.org`, that users with the editor role may declare in
   * the namespace.
   */
  wildcards(namespace: string): Promise<readonly string[]>;
  /** Replaces the quota. An empty quota removes it. Running replicas are not stopped. */
  set(namespace: string, quota: Quota, client?: WaitingClient): Promise<Outcome<NamespaceChange, Problem>>;
  /**
   * Returns an order in which the changes of `intent` can be applied without exceeding the quota. Changes
   * nothing.
   */
  plan(namespace: string, intent: Intent): Promise<Outcome<QuotaOrder, Problem>>;
}
