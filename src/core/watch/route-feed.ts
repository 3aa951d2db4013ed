/**
 * The state of one client that watches routes, such as the ingress controller: the unsent messages (lines),
 * and the client's acks that Muster waits for before stopping a replica.
 */
import type { DeploymentName } from "../../model/ids.ts";
import type { Route, RouteLine } from "../../model/watch/route.ts";
import type { Versions } from "../../model/watch/stream.ts";

export interface VersionedRoute {
  readonly version: string;
  readonly is: Route;
}

export class RouteFeed {
  /** The version of each route that the client has, or will have after the pending messages. */
  readonly #versions: Map<DeploymentName, string>;
  /** The newest unsent message for each deployment, ordered by sequence number. */
  readonly #due = new Map<DeploymentName, RouteLine>();
  /** The sequence number of each deployment's newest message, until the client acks that message. */
  readonly #pendingAck = new Map<DeploymentName, number>();
  #next: number;
  #lastSent: number;
  /**
   * The sequence number whose ack timed out. Replicas stop without waiting for this client until the client
   * acks that message.
   */
  #missed: number | undefined;

  /** `first` is the sequence number of the first message. */
  constructor(have: Versions, first: number) {
    this.#versions = new Map(Object.entries(have));
    this.#next = first;
    this.#lastSent = first - 1;
  }

  /** Queues a route's new state. Undefined means that the route definitely does not exist. */
  set(route: DeploymentName, state: VersionedRoute | undefined): void {
    if (this.#versions.get(route) === state?.version) return;
    if (state === undefined) this.#versions.delete(route);
    else this.#versions.set(route, state.version);
    const n = this.#next++;
    this.#due.delete(route);
    this.#due.set(route, state === undefined ? { route, n, gone: true } : { route, n, ...state });
    this.#pendingAck.set(route, n);
  }

  /** Makes the next `set` queue the route even if it is unchanged, so that the client acks it again. */
  resend(route: DeploymentName): void {
    this.#versions.set(route, "");
  }

  isAcked(route: DeploymentName): boolean {
    return !this.#pendingAck.has(route);
  }

  take(): readonly RouteLine[] {
    const lines = [...this.#due.values()];
    this.#due.clear();
    this.#lastSent = this.#next - 1;
    return lines;
  }

  /**
   * Returns the sequence number that the client must ack before a replica of this deployment stops, or
   * undefined if there is none.
   */
  pendingAck(route: DeploymentName): number | undefined {
    return this.#missed === undefined ? this.#pendingAck.get(route) : undefined;
  }

  /** Acks all messages up to sequence number `n`. Returns false if message `n` has not been sent. */
  ack(n: number): boolean {
    if (n > this.#lastSent) return false;
    for (const [route, awaited] of this.#pendingAck) if (awaited <= n) this.#pendingAck.delete(route);
    if (this.#missed !== undefined && this.#missed <= n) this.#missed = undefined;
    return true;
  }

  missed(n: number): void {
    this.#missed ??= n;
  }
}
