/** What a program that leads connections is told of the deployments that name it. docs/reference/watch.md has the rules. */
import type { DeploymentName } from "./ids.ts";
import type { AddressFamily } from "./network/endpoints.ts";
import type { Json } from "./programs.ts";
import type { PortSpec } from "./spec.ts";

/**
 * So long a stop waits for a program's `took`. A proxy on a busy machine needs seconds, and requests fail where it is passed over;
 * one that hangs costs this time once.
 */
export const tookMs = 10_000;

export interface RouteReplica {
  readonly replica: number;
  /** Letters, digits and a hyphen. Another one when the replica is replaced. */
  readonly instance: string;
  /** The name of its machine. */
  readonly node: string;
  readonly ipv4: string;
  readonly ipv6: string;
  /** Those that it listens on; absent while nobody has looked. */
  readonly families?: readonly AddressFamily[];
}

export interface Route {
  /** What the deployment's `programs` says to this program. */
  readonly settings: Json;
  readonly ports: readonly PortSpec[];
  /** The deployment has the field `api`, so an operator has declared it. A leader of 0.2.0 never reports this. */
  readonly hasApi?: true;
  /** Ready: new connections go to these. */
  readonly replicas: readonly RouteReplica[];
  /** They run, and take no new connections. An instance in neither list has ended, or its machine is lost. */
  readonly draining: readonly RouteReplica[];
}

/** `n` grows within a stream. `took` with it answers this line and all before it. */
export type RouteLine =
  | { readonly route: DeploymentName; readonly n: number; readonly version: string; readonly is: Route }
  /** The deployment is being deleted, or names the program no more. */
  | { readonly route: DeploymentName; readonly n: number; readonly gone: true };
