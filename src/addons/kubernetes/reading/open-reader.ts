/** Serves gets, lists and watches with one caller's permissions. */
import type { MusterClient } from "../../../client/muster-client.ts";
import type { KubernetesObject, ObjectKey } from "../../../kubernetes/object.ts";
import { resourceOf } from "../../../kubernetes/resources.ts";
import type { Caller } from "../../../model/permissions/caller.ts";
import { denialOf } from "../authorization.ts";
import { flagIn } from "../query.ts";
import type { PodLocation, Reader, Target } from "../reader.ts";
import { notFound, withWarnings } from "../responses.ts";
import { StatusError } from "../status-error.ts";
import { hasCode } from "../../../model/problems/problem.ts";
import { ObjectCache } from "./cache/object-cache.ts";
import { metricsVersion } from "./extra-resources.ts";
import { nodeMetricsOf, podMetricsOf, UsageSampler } from "./metrics.ts";
import { deploymentObjectsOf } from "./objects/deployment-objects.ts";
import { representationOf } from "./representation.ts";
import { filterOf } from "./selectors.ts";
import { expired, serveWatch, versionIn } from "./watch.ts";

/** The reader caches what `caller` may read, so a change of the caller's role needs a new reader. */
export function openReader(client: MusterClient, caller: Caller): Reader {
  return new FleetReader(client, caller);
}

class FleetReader implements Reader {
  readonly #caller: Caller;
  readonly #closed = new AbortController();
  readonly #cache: ObjectCache;
  readonly #usage: UsageSampler;

  constructor(client: MusterClient, caller: Caller) {
    this.#caller = caller;
    this.#cache = new ObjectCache(client, caller, this.#closed.signal);
    this.#usage = new UsageSampler(client);
  }

  async serve(target: Target, request: Request): Promise<Response> {
    this.#authorize(target);
    const { resource, namespace, name } = target;
    const query = new URL(request.url).searchParams;
    const [filter, representation] = [filterOf(target, query), representationOf(resource, request)];
    const isWatch = flagIn(query, "watch");
    const respondWith = (object: KubernetesObject | undefined): Response => {
      if (object === undefined) throw notFound(resource, name ?? "");
      return Response.json(representation.one(object));
    };
    if (resource.apiVersion === metricsVersion) {
      if (isWatch) throw new StatusError("MethodNotAllowed", "metrics cannot be watched; list them instead");
      const objects = (await this.#metrics(target)).filter(filter);
      return name === undefined
        ? Response.json(representation.list(objects, undefined))
        : respondWith(objects[0]);
    }
    if (name !== undefined && !isWatch) return respondWith(await this.#get(target, name));
    if (versionIn(query) > 0n && query.get("resourceVersionMatch") === "Exact") throw expired();

    const listing = await this.#cache.list(target);
    const { collection, unavailable } = listing;
    // A client that waits for one object takes its absence from a list for a deletion.
    const awaited = name ?? /(?:^|,)metadata\.name==?([^,]+)/.exec(query.get("fieldSelector") ?? "")?.[1];
    if (unavailable.length > 0 && awaited !== undefined && namespace !== undefined)
      await this.#get(target, awaited);
    if (isWatch) return serveWatch(listing, { query, filter, representation, signal: request.signal });
    const list = representation.list(
      collection.list(namespace).filter(filter),
      collection.versionAt(collection.now()),
    );
    const message = "no node that stores this deployment responds, so its objects are missing or out of date";
    return withWarnings(
      Response.json(list),
      unavailable.map((name) => ({
        severity: "warning",
        object: { kind: "Deployment", name },
        path: [],
        message,
      })),
    );
  }

  async refresh({ kind, namespace, name }: ObjectKey): Promise<KubernetesObject | undefined> {
    const resource = resourceOf(kind);
    if (resource === undefined) return undefined;
    this.#authorize({ resource, namespace, name });
    return this.#get({ resource, namespace }, name);
  }

  async locatePod(namespace: string, name: string): Promise<PodLocation | undefined> {
    const served = await this.refresh({ kind: "Pod", namespace, name });
    if (served === undefined) return undefined;
    for (const state of this.#cache.fleet.deployments.states(namespace)) {
      const pod = deploymentObjectsOf(state).pods.find(
        ({ object: { metadata } }) => metadata.name === name && metadata.uid === served.metadata.uid,
      );
      if (pod !== undefined)
        return {
          deployment: { namespace, name: state.view.name },
          replica: pod.replica,
          run: pod.run,
          promise: pod.instance?.phase === "broken" ? undefined : pod.instance?.promise,
        };
    }
    return undefined;
  }

  close(): void {
    this.#closed.abort();
  }

  #authorize(target: Target): void {
    const denial = denialOf(this.#caller, true, target);
    if (denial !== undefined) throw new StatusError("Forbidden", denial);
  }

  async #get(target: Target, name: string): Promise<KubernetesObject | undefined> {
    try {
      return await this.#cache.get(target, name);
    } catch (error) {
      // The agent refuses a name that nothing can have.
      if (hasCode(error, "invalid-request")) return undefined;
      throw error;
    }
  }

  async #metrics({ resource: { namespaced }, namespace }: Target): Promise<readonly KubernetesObject[]> {
    const { fleet } = this.#cache;
    const needs = { deployments: namespaced, nodes: !namespaced };
    const [sample] = await Promise.all([this.#usage.sample(), fleet.readAll(needs, namespace)]);
    return (namespaced ? podMetricsOf : nodeMetricsOf)(fleet.inputs(needs, namespace), sample);
  }
}
