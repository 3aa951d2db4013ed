/** The API for namespaces and their quotas. */
import type { NamespaceChange, NamespaceView } from "../model/network/network-views.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { Intent, NamedQuota, Quota } from "../model/quota/quota.ts";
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
  /** Lists all namespaces and the patterns of quotas, with the usage of each quota. Rejects with ProblemError. */
  namespaces(): Promise<readonly NamespaceView[]>;
  /** Returns undefined if the namespace has no quota. */
  of(namespace: string): Promise<Quota | undefined>;
  /** Returns the quota of the namespace or of a pattern that matches it, even if it has only wildcard hosts. */
  covering(namespace: string): Promise<NamedQuota | undefined>;
  /** Replaces the quota of a namespace or a pattern. An empty quota removes it. Running replicas are not stopped. */
  set(selector: string, quota: Quota, client?: WaitingClient): Promise<Outcome<NamespaceChange, Problem>>;
  /**
   * Returns an order in which the changes of `intent` can be applied without exceeding the quota. Changes
   * nothing.
   */
  plan(namespace: string, intent: Intent): Promise<Outcome<QuotaOrder, Problem>>;
}
