/**
 * The port for the node-local replica network. Each replica gets an endpoint: a network namespace, its
 * addresses and its published ports.
 *
 * `attach` and `detach` are idempotent by endpoint ID, and may be concurrent for different IDs. `list` finds
 * the endpoints that a crash left behind, and `detach` removes them. The fabric changes nothing else on the
 * host. After the last `detach`, only changed kernel settings remain on the host.
 */
import type { AddressFamily, ReplicaNetwork } from "../model/network/endpoints.ts";
import type { EndpointAccess } from "../model/network/endpoint-access.ts";
import type { HostPort } from "../model/network/host-port.ts";
import type { NetworkMode, PortSpec } from "../model/deployment/spec.ts";
import type { Holds } from "./holds.ts";
import type { Protocol } from "../model/network/protocol.ts";

/**
 * The node's addresses as seen from its replicas. A host resolver that listens only on loopback is reachable
 * on port 53 of the IPv4 address.
 */
export const replicaGateway = { ipv4: "169.254.1.1", ipv6: "fe80::1" } as const;

export interface EndpointSpec extends EndpointAccess {
  /** Matches `[a-z0-9][a-z0-9.-]{0,126}`. Unique on the node. */
  readonly id: string;
  /**
   * The deployment's name, optionally followed by a comma and details for error messages, such as `shop/web,
   * replica 0`.
   */
  readonly owner: string;
  /**
   * Another deployment in the same Muster namespace, such as `shop/web`. For network access rules, this
   * endpoint counts as a replica of that deployment.
   */
  readonly countsAs?: string;
  /** The replica's derived IPv6 address. */
  readonly ipv6: string;
  /**
   * Only ports with `published` are reachable from outside. For `anyPort`, the fabric chooses a free port.
   */
  readonly ports: readonly PortSpec[];
  /**
   * With `host`, the containers use the host network, and the endpoint's addresses route to the host. With
   * `internal`, outbound connections can reach only the fleet's replicas. Undefined and `none` create a
   * normal endpoint, but with `none` the containers do not join the endpoint's network namespace.
   */
  readonly networkMode?: NetworkMode;
}

export interface FleetAccess {
  /** The addresses of the fleet's machines. They are private clients, and closed to endpoints without `machines`. */
  readonly machines: readonly string[];
  /** The ports of machines that every endpoint may connect to: public ports, and DNS. */
  readonly openPorts: readonly HostPort[];
}

export interface Endpoint {
  readonly id: string;
  /** The path of the network namespace that the containers join. */
  readonly networkNamespace: string;
  readonly ipv6: string;
  /** A node-local address for processes that support only IPv4. */
  readonly ipv4: string;
  /** The ports requested with `anyPort`, with the numbers that the fabric chose. */
  readonly chosenPorts: readonly PortSpec[];
  /** The mode from the endpoint's spec. */
  readonly networkMode?: NetworkMode;
  /** How other nodes reach the endpoint. Undefined if other nodes cannot reach it. */
  readonly network?: ReplicaNetwork;
  /** Set if the endpoint has a hold, open or closed. */
  readonly hasHold?: true;
}

/** A listening socket. */
export interface Listener {
  readonly port: number;
  readonly protocol: Protocol;
  /** The address families in which other machines can reach the socket. Empty for a loopback address. */
  readonly families: readonly AddressFamily[];
}

export interface Fabric {
  /** Undefined if this fabric cannot hold clients. Replicas on such a node never sleep. */
  readonly holds?: Holds;
  /** Creates an endpoint. On failure, rejects with FabricError and leaves nothing behind. */
  attach(spec: EndpointSpec): Promise<Endpoint>;
  detach(id: string): Promise<void>;
  list(): Promise<readonly Endpoint[]>;
  /** Replaces the previous value, or that of the previous agent run. Established connections are not affected. */
  setAccess(access: FleetAccess): Promise<void>;
  /**
   * Sets the published ports that admit only private clients, by the endpoint's IPv6 address. The call applies to
   * present and future endpoints. An endpoint that is not in the map keeps its ports, also across a restart. A port
   * has the form that it has in a template, even with `anyPort` or host networking.
   */
  setPrivatePorts(ports: ReadonlyMap<string, readonly PortSpec[]>): Promise<void>;
  /**
   * Returns a user-facing description of whatever is using a host port, or undefined if the port is free to
   * publish. Ignores the processes of the endpoint `except`, whose cgroup names begin with that endpoint's
   * ID.
   */
  portHolder(place: HostPort, except?: string): Promise<string | undefined>;
  /**
   * Returns the listening sockets in an endpoint's network namespace. UDP sockets may be omitted if the
   * endpoint has no hold and declares no UDP port, because a client's UDP socket looks the same as a listener.
   * Empty if the endpoint does not exist or its sockets are not visible, as in a sandbox with its own network
   * stack. Sockets on a loopback address are listed only on request.
   */
  listeners(id: string, options?: { readonly withLoopback: boolean }): Promise<readonly Listener[]>;
  /**
   * Returns the address families (IPv4, IPv6) in which the endpoint still has its assigned address. Empty if
   * the endpoint does not exist or its addresses are not visible.
   */
  families(id: string): Promise<readonly AddressFamily[]>;
  close(): Promise<void>;
}

export type FabricErrorInfo =
  | {
      readonly code: "port-taken";
      readonly port: number;
      readonly protocol: "tcp" | "udp";
      readonly holder: string;
    }
  | {
      readonly code: "address-taken";
      readonly address: string;
      readonly holder: string;
    }
  | { readonly code: "unavailable"; readonly detail: string }
  | { readonly code: "failed"; readonly detail: string };

export class FabricError extends Error {
  override readonly name = "FabricError";
  readonly info: FabricErrorInfo;
  constructor(message: string, info: FabricErrorInfo, options?: { cause?: unknown }) {
    super(message, options);
    this.info = info;
  }
}
