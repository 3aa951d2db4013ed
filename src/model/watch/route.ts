/**
 * The routes that a proxy, such as the ingress, receives for the deployments that list it in `programs`.
 * docs/reference/watch.md has the rules.
 */
import type { DeploymentName } from "../ids.ts";
import type { AddressFamily } from "../network/endpoints.ts";
import type { Json } from "../deployment/programs.ts";
import type { PortSpec } from "../deployment/spec.ts";

/**
 * How long stopping a replica waits for a proxy to acknowledge the route change. A proxy on a busy node needs
 * seconds, and requests fail if the replica stops sooner. After a timeout the proxy is not waited for again
 * until its next ack.
 */
export const ackTimeoutMs = 10_000;

export interface RouteReplica {
  readonly replica: number;
  /** An id of letters, digits and a hyphen. It changes when the replica is replaced. */
  readonly instance: string;
  /** The name of the replica's node. */
  readonly node: string;
  readonly ipv4: string;
  readonly ipv6: string;
  /** The address families on which the replica listens. Absent until they have been checked. */
  readonly families?: readonly AddressFamily[];
}

export interface Route {
  /** This program's entry in the deployment's `programs`. */
  readonly settings: Json;
  readonly ports: readonly PortSpec[];
  /** The deployment has the field `api`, so an operator has declared it. A leader of 0.2.0 never reports this. */
  readonly hasApi?: true;
  /** Ready replicas, which get new connections. */
  readonly replicas: readonly RouteReplica[];
  /**
   * Running replicas that get no new connections. An instance in neither list has stopped, or its node is
   * lost.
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
