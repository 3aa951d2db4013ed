/**
 * Background probing of tunnel peers. Measures the path MTU to each peer, checks whether the peer is
 * reachable over WireGuard, and stores the results in `PeerTable`.
 */
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { NodeId } from "../../../../model/ids.ts";
import type { OverlayPeer } from "../../../../ports/overlay.ts";
import type { PeerTable } from "./peer-table.ts";
import type { PeerPaths } from "./path-mtu.ts";

export interface PeerDiscoveryPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly paths: PeerPaths;
  readonly peers: PeerTable;
}

export interface DiscoveryCallbacks {
  /** Returns the fleet's IPv6 prefix and the tunnel's current MTU. `shrinks` counts the reductions of that MTU. */
  size(): { readonly fleetPrefix: string; readonly mtuBytes: number; readonly shrinks: number };
  /** Called when new path results are available, with the nodes whose path MTU has changed. */
  onMeasured(resized: readonly NodeId[]): void;
  /** Called when traffic to these nodes switches to WireGuard. */
  secured(nodes: readonly NodeId[]): void;
}

export class PeerDiscovery {
  readonly #ports: PeerDiscoveryPorts;
  readonly #tunnel: DiscoveryCallbacks;
  #isReprobing = false;
  #turn = 0;
  #isClosed = false;

  constructor(ports: PeerDiscoveryPorts, tunnel: DiscoveryCallbacks) {
    this.#ports = ports;
    this.#tunnel = tunnel;
  }

  async discover(targets: readonly OverlayPeer[]): Promise<void> {
    const { clock, log, paths, peers } = this.#ports;
    try {
      const { fleetPrefix, mtuBytes, shrinks } = this.#tunnel.size();
      if (targets.length > 0) {
        const found = await paths.measure(
          fleetPrefix,
          targets,
          mtuBytes,
          ({ node }) => peers.reached(node)?.ipv4MtuBytes,
        );
        if (this.#isClosed) return;
        // Probes above the new MTU never left this node, and would set a lasting limit that the path lacks.
        if (this.#tunnel.size().shrinks !== shrinks) return await this.discover(targets);
        this.#tunnel.onMeasured(peers.recordMeasurement(found, mtuBytes, clock.now()));
      }
      const unsecured = peers.unsecured();
      if (unsecured.length === 0) return;
      const replied = await paths.secured(fleetPrefix, unsecured);
      if (this.#isClosed) return;
      peers.secure(replied);
      this.#tunnel.secured(replied.map(({ node }) => node));
      // Probe the MTU again, because WireGuard makes the packets larger on the same path.
      if (replied.length > 0) await this.discover(replied);
    } catch (error) {
      log.warn("could not probe the paths to other machines", { error: String(error) });
    }
  }

  /**
   * Probes all unresponsive peers, plus one peer in rotation in case its path MTU has shrunk. Does nothing
   * while the previous call is still running, which is common with many unresponsive peers.
   */
  async reprobe(): Promise<void> {
    if (this.#isReprobing) return;
    this.#isReprobing = true;
    const { peers } = this.#ports;
    this.#turn += 1;
    const inTurn = peers.all().filter((_, index, all) => index === this.#turn % all.length);
    await this.discover([...new Set([...peers.unresponsive(), ...inTurn])]);
    this.#isReprobing = false;
  }

  close(): void {
    this.#isClosed = true;
  }
}
