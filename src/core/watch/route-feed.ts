/** The state of one reader of routes: its unsent lines, and the acks that replica stops must wait for. */
import type { DeploymentName } from "../../model/ids.ts";
import type { Route, RouteLine } from "../../model/watch/route.ts";
import type { Versions } from "../../model/watch/stream.ts";

export interface VersionedRoute {
  readonly version: string;
  readonly is: Route;
}

export class RouteFeed {
  /** The version of each route that the reader has, or will have after the pending lines. */
  readonly #versions: Map<DeploymentName, string>;
  /** The newest unsent line for each name, ordered by line number. */
  readonly #due = new Map<DeploymentName, RouteLine>();
  /** The number of each name's newest line, until the reader acks it. */
  readonly #pendingAck = new Map<DeploymentName, number>();
  #next: number;
  #lastSent: number;
  /** The line whose ack timed out. Stops do not wait for this reader until it acks that line. */
  #missed: number | undefined;

  /** `first` is the number of the first line. */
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

  take(): readonly RouteLine[] {
    const lines = [...this.#due.values()];
    this.#due.clear();
    this.#lastSent = this.#next - 1;
    return lines;
  }

  /**
   * Returns the line number whose ack a stop in this deployment must wait for, or undefined if there is none.
   */
  pendingAck(route: DeploymentName): number | undefined {
    return this.#missed === undefined ? this.#pendingAck.get(route) : undefined;
  }

  /** Acks all lines up to `n`. Returns false if line `n` has not been sent. */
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
