/** The read side of the API server, for one caller. Objects have defaults, a status and a resourceVersion. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { KubernetesObject, ObjectKey } from "../../kubernetes/object.ts";
import type { Resource } from "../../kubernetes/resources.ts";

/** The collection or object that a request's path names. */
export interface Target {
  readonly resource: Resource;
  /** Undefined for a cluster-scoped kind, and for all namespaces. */
  readonly namespace?: string | undefined;
  readonly name?: string | undefined;
}

export interface PodLocation {
  readonly deployment: DeploymentKey;
  readonly replica: number;
  /** Undefined if the Pod has no instance on a live node. */
  readonly promise?: string | undefined;
  /** For a job's Pod: the number of its run. */
  readonly run?: number | undefined;
}

/** The methods throw StatusError and ProblemError. */
export interface Reader {
  /** Serves a get, list or watch, with its selectors, as objects or as a Table. */
  serve(target: Target, request: Request): Promise<Response>;
  /** Reads an object from the fleet into the cache, so that later lists show a write. Undefined if absent. */
  refresh(key: ObjectKey): Promise<KubernetesObject | undefined>;
  locatePod(namespace: string, name: string): Promise<PodLocation | undefined>;
  close(): void;
}
