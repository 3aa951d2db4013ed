/**
 * The data source for DNS responses: this node's own replicas, and the deployments that this node follows. To
 * follow a deployment is to subscribe to its endpoint updates.
 */
import type { AddressFamily } from "../../model/network/endpoints.ts";
import type { MaybeLossy } from "../../model/network/lossy-replicas.ts";
import type { PortSpec } from "../../model/deployment/spec.ts";
import type { AliasMap } from "../../model/network/reach.ts";

export interface NamedReplica extends MaybeLossy {
  readonly replica: number;
  readonly ipv4: string;
  readonly ipv6: string;
  /**
   * The address families that the replica listens on. Undefined until the replica's node has inspected the
   * replica's sockets.
   */
  readonly families?: readonly AddressFamily[];
}

export interface NamedDeployment {
  readonly namespace: string;
  readonly name: string;
  /** The service addresses that this node's overlay load-balances across the replicas. */
  readonly service: { readonly ipv4: string; readonly ipv6: string };
  readonly ports: readonly PortSpec[];
  /** The ready replicas. */
  readonly replicas: readonly NamedReplica[];
  /**
   * The last known replicas, while clients wait for a new one. The new replica probably listens on the same
   * address families.
   */
  readonly formerReplicas?: readonly NamedReplica[];
}

/** A deployment that has an alias map. */
export interface AliasMember {
  readonly name: string;
  /** The alias as this deployment declares it. */
  readonly map: AliasMap;
  /** The host name of all replicas, if the template sets one. */
  readonly hostname: string | undefined;
  /** The replicas that the alias includes. */
  readonly replicas: readonly NamedReplica[];
}

export interface NamedAlias {
  readonly namespace: string;
  readonly name: string;
  /** The load-balanced address. Undefined if a member sets `each`. */
  readonly ipv4: string | undefined;
  /** The target of the alias's CNAME record. */
  readonly canonicalName?: string | undefined;
  /** Sorted by name. Empty if only a document has the alias. */
  readonly members: readonly AliasMember[];
}

export interface NameDirectory {
  /**
   * Returns the namespace of the local replica with this IPv4 or IPv6 address, or undefined if there is none.
   */
  namespaceAt(address: string): string | undefined;
  /**
   * Returns the addresses of the upstream resolvers for a local replica. The list is empty if the replica has
   * no outbound access. Undefined means the host's resolvers.
   */
  resolversAt(address: string): readonly string[] | undefined;
  /** Returns the subset of `resolversAt` that the replica could reach directly. Never rejects. */
  reachableResolversAt(address: string): Promise<readonly string[]>;
  /**
   * Returns the deployment, or undefined if it does not exist. The first lookup subscribes to the
   * deployment's endpoints, which takes a moment. Rejects if the answer cannot be determined.
   *
   * Must return immediately for an unknown namespace, because external names are looked up here too:
   * `example.com` could be the deployment `example` in the namespace `com`.
   */
  find(namespace: string, name: string): Promise<NamedDeployment | undefined>;
  /**
   * Returns the deployments in the namespace that have this alias, each as `find` would. `alias` must be in
   * lower case.
   */
  findAliased(namespace: string, alias: string): Promise<readonly NamedDeployment[]>;
  /**
   * Returns an alias that is declared as a map, or returns undefined immediately if there is none. Rejects if
   * the alias exists but its replicas cannot be determined.
   */
  findAliasMap(namespace: string, alias: string): Promise<NamedAlias | undefined>;
  /** Returns the alias maps whose name resolves to this address. */
  aliasesAt(address: string): readonly NamedAlias[];
  /** Returns whether an alias in the namespace ends with a dot followed by `ending`. */
  hasAliasBelow(namespace: string, ending: string): boolean | Promise<boolean>;
  /**
   * Returns whether the namespace has a deployment, or had one within the last day. Returns false if this
   * node has never received the fleet's list of namespaces.
   */
  hasNamespace(namespace: string): Promise<boolean>;
  /** Returns the address ranges of replicas and services, such as `10.208.4.0/23`. */
  networks(): readonly string[];
  /** Returns the followed deployment that has this service or replica address. */
  ownerOf(address: string): NamedDeployment | undefined;
}
