/**
 * The search for a deployment's leader by a node that subscribes to the deployment's endpoints. The search
 * first queries nodes that are reported to be the leader, then each voter in the cohort record.
 */
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { Rng } from "../rng.ts";
import type { EndpointsOptions } from "./options.ts";

interface Search {
  group: GroupId | undefined;
  /** Nodes still to be queried in this round. */
  queue: readonly NodeId[];
  /**
   * Nodes already queried in this round. Prevents a loop between two nodes that name each other as the
   * leader.
   */
  readonly queried: Set<NodeId>;
  dueAt: Instant;
  /** Backoff before the next round. */
  delayMs: number;
  /** True while the directory lookup is in flight. */
  isLookupPending: boolean;
  /**
   * Earliest time for the next directory lookup. The limit applies even if every node reported as the leader
   * turns out to be wrong.
   */
  nextLookupAt: Instant;
  /** Time at which the subscriber's cached endpoint list is marked stale. */
  staleAt: Instant;
}

export type SearchStep =
  | {
      readonly kind: "ask";
      readonly deployment: DeploymentId;
      readonly group: GroupId;
      readonly node: NodeId;
    }
  | { readonly kind: "find"; readonly deployment: DeploymentId }
  | { readonly kind: "lags"; readonly deployment: DeploymentId };

/** Timeout of a directory lookup. */
const lookupTimeoutMs = 5_000;

export class LeaderSearches {
  readonly #rng: Rng;
  readonly #options: EndpointsOptions;
  readonly #all = new Map<DeploymentId, Search>();

  constructor(rng: Rng, options: EndpointsOptions) {
    this.#rng = rng;
    this.#options = options;
  }

  deadline(): Instant {
    let earliest = Infinity;
    for (const { dueAt, staleAt } of this.#all.values()) earliest = Math.min(earliest, dueAt, staleAt);
    return earliest;
  }

  has(deployment: DeploymentId): boolean {
    return this.#all.has(deployment);
  }

  /** Schedules a search for `dueAt`, starting with a directory lookup. Never postpones a running search. */
  begin(deployment: DeploymentId, dueAt: Instant): void {
    const search = this.#all.get(deployment);
    if (search === undefined) this.#all.set(deployment, this.#open(dueAt));
    else if (!search.isLookupPending) search.dueAt = Math.min(search.dueAt, dueAt);
  }

  /**
   * Moves `hint.node`, the reported leader, to the front of the queue. `isItsOwn` is true if the report came
   * from that node itself.
   */
  hint(
    deployment: DeploymentId,
    hint: { readonly group: GroupId; readonly node: NodeId; readonly isItsOwn: boolean },
    now: Instant,
  ): void {
    const search = this.#all.get(deployment) ?? this.#open(now);
    this.#all.set(deployment, search);
    if (search.queried.has(hint.node) && !hint.isItsOwn) return;
    search.group = hint.group;
    search.queue = [hint.node, ...search.queue.filter((node) => node !== hint.node)];
    search.dueAt = now;
  }

  /** Moves on to the next node, because the queried node does not know the leader. */
  tryNext(deployment: DeploymentId, from: NodeId, now: Instant): void {
    const search = this.#all.get(deployment);
    if (search?.queried.has(from) === true && search.queue.length > 0) search.dueAt = now;
  }

  /**
   * Starts the grace period after which a cached endpoint list that is known to be outdated is marked stale.
   */
  lags(deployment: DeploymentId, now: Instant): void {
    const search = this.#all.get(deployment);
    if (search?.staleAt === Infinity) search.staleAt = now + this.#options.lagMs;
  }

  end(deployment: DeploymentId): void {
    this.#all.delete(deployment);
  }

  /** Handles the result of `find`. `record` is undefined if no such deployment is known. */
  found(deployment: DeploymentId, record: CohortRecord | undefined, now: Instant): void {
    const search = this.#all.get(deployment);
    if (search === undefined) return;
    search.isLookupPending = false;
    search.queried.clear();
    search.group = record?.group;
    const voters = record?.voters ?? [];
    const first = voters.length === 0 ? 0 : this.#rng.int(voters.length);
    search.queue = [...voters.slice(first), ...voters.slice(0, first)];
    search.dueAt = now;
  }

  advance(now: Instant, isLive: (node: NodeId) => boolean): readonly SearchStep[] {
    const steps: SearchStep[] = [];
    for (const [deployment, search] of this.#all) {
      if (search.staleAt <= now) {
        search.staleAt = Infinity;
        steps.push({ kind: "lags", deployment });
      }
      if (search.dueAt > now) continue;
      const [node, ...rest] = search.queue.filter(isLive);
      search.queue = rest;
      if (node !== undefined && search.group !== undefined) {
        search.queried.add(node);
        search.dueAt = now + this.#options.queryTimeoutMs;
        steps.push({ kind: "ask", deployment, group: search.group, node });
      } else if (search.nextLookupAt > now) search.dueAt = search.nextLookupAt;
      else {
        search.isLookupPending = true;
        search.nextLookupAt = now + this.#nextBackoff(search);
        search.dueAt = now + lookupTimeoutMs;
        steps.push({ kind: "find", deployment });
      }
    }
    return steps;
  }

  #open(dueAt: Instant): Search {
    const delayMs = this.#options.queryTimeoutMs;
    return {
      group: undefined,
      queue: [],
      queried: new Set(),
      dueAt,
      delayMs,
      isLookupPending: false,
      nextLookupAt: -Infinity,
      staleAt: Infinity,
    };
  }

  #nextBackoff(search: Search): number {
    const { delayMs } = search;
    search.delayMs = Math.min(this.#options.searchMaxMs, delayMs * 2);
    return delayMs * (1 + this.#rng.next() / 2);
  }
}
