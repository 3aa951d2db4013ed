/** The overlay's additional work on an outbound-only node: endpoint discovery, and the taint `no-overlay`. */
import type { Instant } from "../../../core/machine.ts";
import type { Overlay, OverlayPeer, OverlayView } from "../../../ports/overlay.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import { EndpointDiscovery, type EndpointDiscoveryPorts } from "./endpoint-discovery.ts";
import { OverlayTaint, taintProblem, type OverlayTaintPorts } from "./overlay-taint.ts";

export interface NatTraversalPorts extends OverlayTaintPorts, Omit<EndpointDiscoveryPorts, "changed"> {
  readonly overlay: Pick<Overlay, "view" | "wireguardEndpoints">;
  readonly membership: Pick<Membership, "record" | "isSettled">;
}

export class NatTraversal {
  readonly #ports: NatTraversalPorts;
  readonly #endpoints: EndpointDiscovery;
  readonly #taint: OverlayTaint;
  #peers: readonly OverlayPeer[] = [];

  /** `peersChanged` is called when the overlay's peers must be set again. */
  constructor(ports: NatTraversalPorts, peersChanged: () => void) {
    this.#ports = ports;
    this.#taint = new OverlayTaint(ports);
    this.#endpoints = new EndpointDiscovery({ ...ports, changed: peersChanged });
  }

  start(): Promise<void> {
    return this.#taint.start();
  }

  /** The time at which to call `observe` even if nothing changes. */
  get deadline(): Instant {
    return this.#taint.deadline;
  }

  /** Reads from this node's member record whether the node is outbound-only. */
  readReachability(): void {
    const { membership, peers } = this.#ports;
    const isOutboundOnly = membership.record(peers.self)?.meta.relays !== undefined;
    if (isOutboundOnly || membership.isSettled) this.#taint.setOutboundOnly(isOutboundOnly);
  }

  /** Records the overlay's next peers, and returns them with the endpoints for hole punching. */
  setPeers(peers: readonly OverlayPeer[]): readonly OverlayPeer[] {
    this.#peers = peers;
    return this.#endpoints.withEndpoints(peers);
  }

  /** Updates the taint and the endpoint queries from the overlay's current paths. */
  async observe(): Promise<void> {
    if (!this.#taint.isOutboundOnly) return this.#endpoints.setRelayed(new Map());
    const view = await this.#ports.overlay.view();
    const { membership, peers } = this.#ports;
    // A suspect relay does not count, because an isolated node is slow to declare others dead.
    const relays = membership.record(peers.self)?.meta.relays ?? [];
    const hasLiveRelay = relays.some((relay) => membership.record(relay)?.status === "alive");
    this.#taint.observe(view, this.#peers, hasLiveRelay);
    const paths = this.#taint.isTainted ? [] : (view.paths ?? []);
    const indirect = paths.filter(
      ({ nat, relay, roundTripMs }) => nat === "both" && (relay !== undefined || roundTripMs === undefined),
    );
    this.#endpoints.setRelayed(new Map(indirect.map(({ node, relay }) => [node, relay?.node])));
  }

  setIsolated(isIsolated: boolean): void {
    this.#taint.setIsolated(isIsolated);
  }

  /** Returns the user-facing reason why this node has tainted itself, if it has. */
  problem(view: OverlayView): string | undefined {
    return this.#taint.isTainted ? taintProblem(view, this.#peers) : undefined;
  }

  close(): void {
    this.#taint.close();
    this.#endpoints.close();
  }
}
