/**
 * The status that one node's ingress controller reports, without passwords or keys. A client of another
 * release may read the status, so new fields must be optional. Times are milliseconds since the Unix epoch,
 * on the controller's clock.
 */
import type { DeploymentName } from "../ids.ts";

export const ingressKey = { namespace: "muster", name: "entrance" } as const;
export const ingressName: DeploymentName = `${ingressKey.namespace}/${ingressKey.name}`;

/** The controller's status port. Clients reach it through the API's port forwarding (`forward`). */
export const statusPort = 8404;

export interface IngressControllerStatus {
  /** Every valid `hosts` item of every deployment, including those that are not routed. */
  readonly names: readonly NameStatus[];
  /** Items that are skipped because they are invalid. */
  readonly invalid: readonly InvalidItem[];
  /** One entry for each host whose TLS the ingress terminates. */
  readonly certificates: readonly CertificateStatus[];
  /**
   * Whether this controller holds the lock for requesting certificates. The lock holder has the most recent
   * certificate errors.
   */
  readonly isOrdering: boolean;
  /**
   * Set if the ingress's store is unavailable. The controller can then neither request certificates nor find
   * out which controller is requesting them.
   */
  readonly storeFault?: StoreFault;
  /**
   * Set if the proxy does not respond, or rejected the latest configuration and still uses the previous one.
   */
  readonly proxyFault?: { readonly kind: "silent" | "reload"; readonly message: string };
  /**
   * The period that the counters cover. A proxy reload restarts the period. Absent if the counters could not
   * be read.
   */
  readonly countedMs?: number;
}

export interface NameStatus {
  /** Lower case; `*.example.org` for a wildcard. */
  readonly host: string;
  /** `/` for the whole host. */
  readonly path: string;
  /** For TLS passthrough: the port on which the ingress listens. */
  readonly listen?: number;
  readonly deployment: DeploymentName;
  /** The replicas' port. Absent if the ingress responds itself, as for a redirect. */
  readonly port?: number;
  /** The number of replicas that get new requests from this node. */
  readonly ready: number;
  /**
   * How many of the ready replicas fail the proxy's health check. Absent if there are no replicas.
   */
  readonly down?: number;
  /** Up to 64 ready replicas, as the proxy sees them. Replicas that are down come first. */
  readonly backends?: readonly BackendStatus[];
  /**
   * Set if the item is not routed, because a namespace (`shop`) owns the host or a deployment (`shop/web`)
   * owns the path.
   */
  readonly takenBy?: string;
  /**
   * With `takenBy`: the host or wildcard that the owning namespace no longer declares. The name stays
   * reserved for that namespace for `hostReleaseMs`.
   */
  readonly reserved?: string;
  /**
   * With `takenBy`: an operator's deployment owns the host, so ordinary deployments cannot use other paths of
   * that host.
   */
  readonly isExclusive?: true;
  readonly counters?: Counters;
  /** Set if the item has `auth`, and no request can be verified. */
  readonly verifierFault?: VerifierFault;
}

export interface VerifierFault {
  /** A clause about the verifier, such as "the verifier sso/proxy has no ready replica". */
  readonly message: string;
  readonly next: string;
}

/** Starts the ID of a reported problem that the editors and viewers of the protected deployment see too. */
export const verifierProblemPrefix = (deployment: DeploymentName): string => `verifier:${deployment}:`;

export interface BackendStatus {
  readonly replica: number;
  /** The replica's machine. */
  readonly node: string;
  /** The address, including the port. */
  readonly address: string;
  /** `unchecked` for a few seconds after a reload or the replica's start. */
  readonly state: "up" | "down" | "unchecked";
  /** Why the replica is down. */
  readonly reason?: string;
}

/**
 * How long a namespace keeps a host name after it stops declaring the name. Long enough to delete and
 * recreate a deployment.
 */
export const hostReleaseMs = 600_000;

export interface InvalidItem {
  readonly deployment: DeploymentName;
  readonly fault: string;
}

export interface CertificateStatus {
  readonly host: string;
  /**
   * The certificate that clients get. If absent, clients get the fallback certificate, which browsers warn
   * about.
   */
  readonly served?: {
    readonly notBeforeMs: number;
    readonly notAfterMs: number;
    /** Whether a user uploaded the certificate. An uploaded certificate is not renewed automatically. */
    readonly isOwn: boolean;
  };
  /**
   * Why the certificate is missing or not renewed. If both `obstacle` and `served` are absent, issuance is in
   * progress or queued.
   */
  readonly obstacle?: CertificateObstacle;
  /** Set if the host has the field `certificate`. The message of `obstacle` is then a whole sentence. */
  readonly isDeclared?: boolean;
}

export interface CertificateObstacle {
  /**
   * Includes the response from DNS or the CA, such as that the host resolves to an address outside the fleet.
   */
  readonly message: string;
  /** The suggested fix, with a command if there is one. */
  readonly next?: string;
  readonly retryAtMs?: number;
}

export interface StoreFault {
  /** The API's problem code, such as `no-quorum`. */
  readonly code: string;
  readonly message: string;
  readonly next?: string;
}

export interface Counters {
  /** For TLS passthrough, this counts connections. */
  readonly requests: number;
  /** Responses with a status from 400 to 499. */
  readonly clientErrors: number;
  /**
   * Responses with a status of 500 or more, including the proxy's own. For TLS passthrough, this counts
   * failed connections.
   */
  readonly errors: number;
  /**
   * Requests whose client disconnected before the end of the response. Undefined for TLS passthrough.
   */
  readonly abandoned?: number;
  /**
   * Time to a replica's first response byte: the mean of the last 1,024 requests, and the overall maximum.
   */
  readonly meanMs: number;
  readonly longestMs: number;
}
