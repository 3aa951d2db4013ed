/**
 * One caller's objects. Every get, list and start of a watch reads from the fleet, so that it shows all earlier
 * writes, whichever server made them. One watch of the fleet then keeps the listed kinds up to date.
 */
import type { MusterClient } from "../../../../client/muster-client.ts";
import { watchFleet } from "../../../../client/streams/watch-fleet.ts";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import type { Resource } from "../../../../kubernetes/resources.ts";
import { systemNamespace, type Caller } from "../../../../model/permissions/caller.ts";
import type { Target } from "../../reader.ts";
import { recipeOf } from "../objects/kinds.ts";
import { Collection } from "./collection.ts";
import { FleetCache } from "./fleet-cache.ts";

const batchMs = 10;
/** The delay before a read is repeated, if it failed or still differs from the watch. */
const retryMs = 2_000;
/** How long a kind stays up to date after its last list or watch, so that a client can resume. */
const lingerMs = 120_000;
const backgroundReadsMax = 16;

/** A kind in one namespace, or in all, that is kept up to date. */
interface Subscription {
  readonly target: Target;
  readonly sinceMs: number;
  usedMs: number;
}

export interface Listing {
  readonly collection: Collection;
  /** The collection has seen all of the target's changes since this time. */
  readonly sinceMs: number;
  readonly unavailable: readonly string[];
  /** Aborts when the collection is no longer kept up to date. */
  readonly signal: AbortSignal;
}

export class ObjectCache {
  readonly fleet: FleetCache;
  readonly #client: MusterClient;
  readonly #closed: AbortSignal;
  readonly #collections = new Map<Resource, Collection>();
  readonly #subscriptions = new Map<string, Subscription>();
  readonly #changedNamespaces = new Set<string>();
  readonly #reading = new Set<string>();
  /** The ids of the reads that wait for a new line of the watch, or for the next retry. */
  readonly #attempted = new Set<string>();
  #watch: AbortController | undefined;
  #isSynced = false;
  #batch: Timer | undefined;

  constructor(client: MusterClient, caller: Caller, closed: AbortSignal) {
    this.#client = client;
    this.#closed = closed;
    this.fleet = new FleetCache(client, caller, closed, (namespace) => {
      this.#changedNamespaces.add(namespace);
      this.#schedule();
    });
    const timer = setInterval(() => (closed.aborted ? clearInterval(timer) : this.#tick()), retryMs).unref();
  }

  async get({ resource, namespace }: Target, name: string): Promise<KubernetesObject | undefined> {
    await this.fleet.readOne(recipeOf(resource).needs, { kind: resource.kind, namespace, name });
    return this.#compute(resource, [namespace ?? ""]).get(namespace, name);
  }

  async list(target: Target): Promise<Listing> {
    const { resource, namespace } = target;
    const beganMs = Date.now();
    const unavailable = await this.fleet.readAll(recipeOf(resource).needs, storedIn(target));
    const collection = this.#compute(resource, this.#namespacesOf(target));
    const id = `${resource.apiVersion}/${resource.kind}/${namespace ?? ""}`;
    const { sinceMs = beganMs } = this.#subscriptions.get(id) ?? {};
    this.#subscriptions.set(id, { target, sinceMs, usedMs: performance.now() });
    if (this.#watch === undefined) void this.#follow((this.#watch = new AbortController()));
    this.#schedule();
    return { collection, sinceMs, unavailable, signal: this.#watch.signal };
  }

  #namespacesOf({ resource, namespace }: Target): readonly string[] {
    if (!resource.namespaced || namespace !== undefined) return [namespace ?? ""];
    const holders = [
      this.fleet.deployments.slots,
      this.fleet.documents.slots,
      this.#collections.get(resource),
    ];
    return [...new Set(holders.flatMap((one) => one?.namespaces ?? []))];
  }

  #compute(resource: Resource, namespaces: readonly string[]): Collection {
    const collection = this.#collections.get(resource) ?? new Collection();
    this.#collections.set(resource, collection);
    const { needs, objects } = recipeOf(resource);
    collection.update(
      new Map(namespaces.map((one) => [one, objects(this.fleet.inputs(needs, one || undefined))])),
    );
    return collection;
  }

  async #follow(watch: AbortController): Promise<void> {
    const kinds = [
      "deployment",
      "node",
      ...(this.fleet.readsDocuments(undefined) ? (["document"] as const) : []),
    ] as const;
    const signal = AbortSignal.any([watch.signal, this.#closed]);
    try {
      for await (const line of watchFleet(this.#client, { kinds }, { signal })) {
        if ("beat" in line) this.fleet.deployments.checkDeadlines(line.beat);
        if (signal.aborted || "beat" in line) continue;
        this.#isSynced ||= "synced" in line;
        this.fleet.receive(line);
        if ("deployment" in line) this.#attempted.delete(line.deployment);
        if ("document" in line) this.#attempted.delete(line.document);
        this.#schedule();
      }
    } catch {
      // The clients' watches end, and their next requests report the error.
    }
    if (this.#watch === watch) this.#stopWatching();
  }

  #stopWatching(): void {
    this.#watch?.abort();
    this.#watch = undefined;
    this.#isSynced = false;
    this.#subscriptions.clear();
    for (const { slots } of [this.fleet.deployments, this.fleet.documents])
      for (const slot of slots.in(undefined)) slot.watched = undefined;
  }

  #tick(): void {
    const nowMs = performance.now();
    for (const [id, subscription] of this.#subscriptions) {
      if (this.#collections.get(subscription.target.resource)?.listeners.size) subscription.usedMs = nowMs;
      if (nowMs - subscription.usedMs > lingerMs) this.#subscriptions.delete(id);
    }
    if (this.#subscriptions.size === 0) this.#stopWatching();
    for (const { slots } of [this.fleet.deployments, this.fleet.documents]) slots.prune(nowMs - lingerMs);
    if (this.#attempted.size > 0) this.#schedule();
    this.#attempted.clear();
  }

  #schedule(): void {
    if (this.#batch !== undefined) return;
    this.#batch = setTimeout(() => {
      this.#batch = undefined;
      try {
        for (const { target } of this.#subscriptions.values()) this.#update(target);
      } catch {
        // One caller's objects must not end the server. The caller's next list reports the error.
        this.#stopWatching();
      }
      this.#changedNamespaces.clear();
    }, batchMs);
  }

  #update(target: Target): void {
    const { needs } = recipeOf(target.resource);
    const changed = this.#changedNamespaces;
    const isAllChanged = target.resource.namespaced ? needs.nodes && changed.has("") : changed.size > 0;
    this.#compute(
      target.resource,
      this.#namespacesOf(target).filter((one) => isAllChanged || changed.has(one)),
    );
    if (!this.#isSynced) return;
    for (const [id, read] of this.fleet.pendingReads(needs, storedIn(target))) {
      if (this.#reading.size >= backgroundReadsMax) return;
      if (this.#reading.has(id) || this.#attempted.has(id)) continue;
      this.#reading.add(id);
      this.#attempted.add(id);
      // After a failure, the objects keep their last state until the retry.
      void Promise.allSettled([read()]).then(() => {
        this.#reading.delete(id);
        this.#schedule();
      });
    }
  }
}

/** Returns the namespace that stores the target's objects, or undefined for all. */
function storedIn({ resource, namespace }: Target): string | undefined {
  return resource.namespaced || resource.kind === "Namespace" ? namespace : systemNamespace;
}
