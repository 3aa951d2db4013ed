/**
 * The paths of an outbound-only node. Probes the direct and relayed paths to other outbound-only nodes, and
 * applies the decisions of `path-choice.ts`. Does nothing on a reachable node.
 */
import type { NodeId } from "../../../../model/ids.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { OverlayPeer, UdpEndpoint } from "../../../../ports/overlay.ts";
import { PeerEcho, smallestBytes, type PeerEchoPorts } from "../peers/peer-echo.ts";
import type { PeerTable } from "../peers/peer-table.ts";
import { addressBytes, macOf, pathAddress } from "../tunnel/tunnel-entries.ts";
import {
  choosePath,
  direct,
  nextHandshakes,
  pathsToProbe,
  rankRelays,
  type Handshakes,
  type Path,
} from "./path-choice.ts";
import { possibleRelays } from "./relay-addresses.ts";

export interface NatPathsPorts extends PeerEchoPorts {
  readonly log: Logger;
  readonly peers: Pick<PeerTable, "unresponsive">;
  /** Called when probes have changed the paths to these nodes. */
  readonly moved: (nodes: readonly NodeId[]) => void;
}

/** Another outbound-only node. */
interface Target {
  peer: OverlayPeer;
  path: Path;
  replied: ReadonlySet<Path>;
  probes: number;
  lastRound: number;
}

/** Peers probed per round, with up to four paths each. */
const peersPerRound = 16;

export class NatPaths {
  readonly #ports: NatPathsPorts;
  readonly #targets = new Map<NodeId, Target>();
  readonly #handshakes = new Map<NodeId, Handshakes>();
  #relays: readonly NodeId[] = [];
  #echo: PeerEcho | undefined;
  #round = 0;
  #isProbing = false;
  #isClosed = false;

  constructor(ports: NatPathsPorts) {
    this.#ports = ports;
  }

  /**
   * Replaces the peers, and returns those whose path changed. `earlier` has the destination that the previous
   * agent run used for each MAC address, so that a restart changes no path.
   */
  set(
    fleetPrefix: string,
    peers: readonly OverlayPeer[],
    earlier?: ReadonlyMap<string, string>,
  ): readonly NodeId[] {
    this.#relays = possibleRelays(peers);
    const wanted = peers.filter(({ nat, key }) => nat === "both" && key !== undefined);
    const nodes = new Set(wanted.map(({ node }) => node));
    for (const node of this.#targets.keys()) if (!nodes.has(node)) this.#targets.delete(node);
    const all = nodes.union(new Set(this.#relays));
    for (const node of this.#handshakes.keys()) if (!all.has(node)) this.#handshakes.delete(node);
    for (const peer of wanted) {
      const known = this.#targets.get(peer.node);
      if (known !== undefined) {
        known.peer = peer;
        continue;
      }
      const address = earlier?.get(macOf(peer.node));
      const used = [direct, ...this.#relays].filter(
        (path) => pathAddress(fleetPrefix, peer.node, path) === address,
      );
      this.#targets.set(peer.node, { peer, path: direct, replied: new Set(used), probes: 0, lastRound: 0 });
    }
    return this.#choose([...this.#targets.values()]);
  }

  /** Returns the relay through which traffic to `node` goes, if any. */
  relayOf(node: NodeId): NodeId | undefined {
    return this.#targets.get(node)?.path;
  }

  /** Returns the number of the current handshake attempt, and the endpoint to try for an outbound-only peer. */
  attemptOf(node: NodeId): { readonly attempt: number; readonly endpoint: UdpEndpoint | undefined } {
    const attempt = this.#handshakes.get(node)?.attempt ?? 0;
    const endpoints = this.#targets.get(node)?.peer.endpoints ?? [];
    return { attempt, endpoint: endpoints[attempt % endpoints.length] };
  }

  /** Starts a new handshake attempt for each unresponsive reachable peer that is due for one. */
  retryHandshakes(): void {
    const unresponsive = this.#unresponsive();
    for (const relay of this.#relays) this.#recordProbe(relay, "reachable", !unresponsive.has(relay));
  }

  /** Runs one round of probes, unless one is running. Never rejects, because no caller awaits it. */
  async probe(fleetPrefix: string): Promise<void> {
    if (this.#isProbing || this.#isClosed || this.#targets.size === 0) return;
    this.#isProbing = true;
    try {
      await this.#probe(fleetPrefix);
    } catch (error) {
      this.#ports.log.warn("could not probe the paths to machines behind NAT", { error: String(error) });
    }
    this.#isProbing = false;
  }

  close(): void {
    this.#isClosed = true;
    this.#echo?.close();
  }

  async #probe(fleetPrefix: string): Promise<void> {
    this.#round += 1;
    const due = [...this.#targets.values()]
      .toSorted((a, b) => a.lastRound - b.lastRound)
      .slice(0, peersPerRound);
    const echoes = due.flatMap((target) =>
      pathsToProbe(target.path, this.#ranked(target), target.probes).map((path) => {
        const address = addressBytes(pathAddress(fleetPrefix, target.peer.node, path)) ?? "";
        return { target, path, address, bytes: smallestBytes };
      }),
    );
    this.#echo ??= new PeerEcho(this.#ports);
    const replies = await this.#echo.exchange(echoes);
    if (this.#isClosed) return;
    const probed = due.filter((target) => this.#targets.get(target.peer.node) === target);
    for (const target of probed) {
      const replied = echoes.filter((echo) => echo.target === target && replies.has(echo));
      target.replied = new Set(replied.map(({ path }) => path));
      target.probes += 1;
      target.lastRound = this.#round;
      this.#recordProbe(target.peer.node, "outboundOnly", target.replied.has(direct));
    }
    const moved = this.#choose(probed);
    if (moved.length > 0) this.#ports.moved(moved);
  }

  #recordProbe(node: NodeId, peer: "reachable" | "outboundOnly", hasReplied: boolean): void {
    const before = this.#handshakes.get(node) ?? { attempt: 0 };
    this.#handshakes.set(node, nextHandshakes(before, { peer, hasReplied }, this.#ports.clock.now()));
  }

  #choose(targets: readonly Target[]): readonly NodeId[] {
    return targets.flatMap((target) => {
      const before = target.path;
      target.path = choosePath(before, this.#ranked(target), target.replied);
      return target.path === before ? [] : target.peer.node;
    });
  }

  #ranked({ peer }: Target): readonly NodeId[] {
    return rankRelays(this.#relays, peer.relays ?? [], this.#unresponsive());
  }

  #unresponsive(): ReadonlySet<NodeId> {
    return new Set(this.#ports.peers.unresponsive().map(({ node }) => node));
  }
}
