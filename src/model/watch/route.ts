/**
 * The routes that a proxy, such as the ingress, receives. A proxy gets the routes of the deployments that
 * list it in `programs`. docs/reference/watch.md has the rules.
 */
import type { DeploymentName } from "../ids.ts";
import type { AddressFamily } from "../network/endpoints.ts";
import type { Reach } from "../network/reach.ts";
import type { Json } from "../deployment/programs.ts";
import type { PortSpec } from "../deployment/spec.ts";

/**
 * How long a replica's stop is delayed for a proxy to acknowledge the route change. A proxy on a busy node
 * needs seconds, and requests fail if the replica stops sooner. After a timeout, later stops do not wait for
 * that proxy until it sends its next ack.
 */
export const ackTimeoutMs = 10_000;

export interface RouteReplica {
  readonly replica: number;
  /** An id of letters, digits and a hyphen. The id changes when the replica is replaced. */
  readonly instance: string;
  /** The name of the replica's node. */
  readonly node: string;
  readonly ipv4: string;
  readonly ipv6: string;
  /** The address families on which the replica listens. Absent until the node has checked. */
  readonly families?: readonly AddressFamily[];
}

/** `allow`, `allowPorts` and `private` say which other deployments may connect to the replicas. */
export interface Route extends Pick<Reach, "allow" | "allowPorts" | "private"> {
  /** The receiving program's entry in the deployment's `programs`. */
  readonly settings: Json;
  readonly ports: readonly PortSpec[];
  /** The container port behind each other TCP port of the deployment's own name, as a Kubernetes Service sets it. */
  readonly targetPorts?: Readonly<Record<string, number>>;
  /** Set if the deployment has the field `api`, so an operator has declared it. */
  readonly hasApi?: true;
  /** Set if only operators may change the deployment. */
  readonly hasHostAccess?: true;
  /**
   * Set if the replicas may sleep. A connection attempt wakes a replica, and may take this long. Health checks
   * and idle connections would keep the replica awake.
   */
  readonly waitMs?: number;
  /**
   * Whether requests should wait for a replica when `replicas` is empty. The node clears this field once
   * `replicas` has been empty for `waitMs`.
   */
  readonly clientsWait?: true;
  /** Ready replicas, which get new connections. */
  readonly replicas: readonly RouteReplica[];
  /**
   * Running replicas that get no new connections. An instance that is in neither `replicas` nor `draining`
   * has stopped, or its node is dead.
   */
  readonly draining: readonly RouteReplica[];
}

/**
 * A route message. `n` increases within a stream. Acknowledging `n` covers this message and all earlier ones.
 */
export type RouteLine =
  | { readonly route: DeploymentName; readonly n: number; readonly version: string; readonly is: Route }
  /** The deployment is being deleted, or no longer names the program. */
  | { readonly route: DeploymentName; readonly n: number; readonly gone: true };

/** Omits a port that is also a target, so that a container port always means itself. */
export function targetPortsOf({ name, aliasMaps }: Reach & { readonly name: string }): Route["targetPorts"] {
  const ports =
    aliasMaps?.find((alias) => alias.name === name)?.ports?.filter(({ protocol }) => protocol === "tcp") ??
    [];
  const mapped = ports.filter(({ port }) => !ports.some(({ target }) => target === port));
  return mapped.length === 0
    ? undefined
    : Object.fromEntries(mapped.map(({ port, target }) => [port, target]));
}
