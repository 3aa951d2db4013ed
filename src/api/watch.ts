/** The API for watch streams. */
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import type { AddressedTrafficReport } from "../model/ingress/traffic.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { DocumentKey } from "../model/storage/document.ts";
import type { Versions, WatchKind, WatchLine, WatchRequest } from "../model/watch/stream.ts";

export interface RoutesQuery {
  /** The program whose routes are requested, as `NAMESPACE/NAME`. */
  readonly program: string;
  readonly have: Versions;
  readonly signal: AbortSignal;
}

export interface WatchQuery extends Omit<WatchRequest, "kinds" | "program"> {
  readonly kinds?: readonly WatchKind[];
  /**
   * The namespaces that the caller may see; all if absent. The stream reveals nothing about other namespaces,
   * even if the caller lists their deployments among its known versions (`have`).
   */
  readonly within?: readonly string[];
  readonly signal: AbortSignal;
}

export interface WatchApi {
  /**
   * Streams batches of watch messages until the signal aborts or the agent exits. Fails with
   * `too-many-requests` if too many streams are open.
   */
  open(query: WatchQuery): Outcome<AsyncIterable<readonly WatchLine[]>, Problem>;
  /** Like `open`, but streams the routes of one program. */
  routes(query: RoutesQuery): Outcome<AsyncIterable<readonly WatchLine[]>, Problem>;
  /**
   * Acknowledges that a program has applied the route message with the sequence number `n`. Returns false if
   * no open stream of `program` has sent that sequence number. If `program` is undefined, the streams of all
   * programs are checked.
   */
  ack(n: number, program: string | undefined): boolean;
  /** Sends a report of the ingress to the leader of its deployment, best effort. */
  reportTraffic(report: AddressedTrafficReport): void;
  /** Returns whether a route in the document's namespace takes a certificate from that document. */
  isCertificate(document: DocumentKey): boolean;
  /** Returns the routes of operator-only deployments, in all namespaces. With partial views, some may be missing. */
  operatorRoutes(): readonly Pick<DeploymentSpec, "namespace" | "programs">[];
}
