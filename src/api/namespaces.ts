/** The API for namespaces and their quotas. */
import type { NamespaceChange, NamespaceView } from "../model/network/network-views.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type { Intent, Quota } from "../model/quota/quota.ts";
import type { QuotaOrder } from "../model/quota/verdict.ts";

export interface NamespacesApi {
  /** Those with a deployment, and those that are open. Rejects with ProblemError. */
  list(): Promise<readonly NamespaceView[]>;
  /** Opens it to all others that are open, or closes it. Other nodes go by it within `heardWithinMs`. Rejects with ProblemError. */
  set(namespace: string, isOpen: boolean): Promise<Outcome<NamespaceChange, Problem>>;
}

export interface QuotasApi {
  /** All namespaces, those with a quota with their use. Rejects with ProblemError. */
  namespaces(): Promise<readonly NamespaceView[]>;
  /** Undefined: the namespace has none. */
  of(namespace: string): Promise<Quota | undefined>;
  /** Returns the wildcard hosts that the namespace's editors may add. */
  wildcards(namespace: string): Promise<readonly string[]>;
  /** Replaces the quota; an empty one takes it away. Nothing that runs is stopped. */
  set(namespace: string, quota: Quota): Promise<Outcome<NamespaceChange, Problem>>;
  /** In which order the quota would let all of it through. Changes nothing. */
  plan(namespace: string, intent: Intent): Promise<Outcome<QuotaOrder, Problem>>;
}
