/** Path MTU discovery for each peer, from the local routes and links and from echo probes. */
import { nodeAddress } from "../../../../model/network/address.ts";
import { isOutboundOnly, type OverlayPeer, type OverlayPlace } from "../../../../ports/overlay.ts";
import type { NetlinkSocket } from "../../../../linux/network/netlink.ts";
import { PeerEcho, smallestBytes, type Echo, type PeerEchoPorts } from "./peer-echo.ts";
import { addressBytes, familyOf, isWithin, securedAddress } from "../tunnel/tunnel-entries.ts";
import { fragmentBytes, overheadBytes, pathTo, securedBytes } from "../tunnel/underlay.ts";

/**
 * Minimum MTU for IPv6 (RFC 8200, section 5). The kernel removes the IPv6 addresses of a link with a smaller
 * MTU.
 */
export const mtuMinBytes = 1_280;
/** The MTU for ordinary Ethernet links, used unless the path to a peer sets a limit. */
export const defaultMtuBytes = 1_430;
const mtuMaxBytes = 65_535 - overheadBytes[6];
/** Number of packet sizes probed per round on a path that drops large packets. */
const triesAtOnce = 16;

export interface PeerPathsPorts extends PeerEchoPorts {
  /** Routing socket in the host namespace. */
  readonly machine: NetlinkSocket;
}

/**
 * The MTU inside the tunnel, or the reason why the peer is unusable. `mtuBytes` is undefined while the host
 * has no route to the peer. `isSmall` is true if the host's route needs the fragmenting device.
 */
export type PathCheck =
  | {
      readonly mtuBytes: number | undefined;
      readonly source?: string | undefined;
      readonly isSmall?: boolean;
    }
  | { readonly problem: string };

export class PeerPaths {
  readonly #ports: PeerPathsPorts;
  #echo: PeerEcho | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(ports: PeerPathsPorts) {
    this.#ports = ports;
  }

  check(peer: OverlayPeer, { fleetPrefix, block }: OverlayPlace): PathCheck {
    const { name, address } = peer;
    // The peer and this node have claimed the same IPv4 block. The conflict is temporary, because one of the
    // two will choose another block.
    if (peer.block === block)
      return { problem: `${name} has claimed the same IPv4 block as this node, ${block}` };
    if (peer.nat !== undefined && peer.key === undefined)
      return { problem: `the path to ${name} crosses NAT, and needs WireGuard on both machines` };
    // A path through NAT may move to another relay or line at any time, so it gets the smallest MTU.
    if (isOutboundOnly(peer)) return { mtuBytes: mtuMinBytes };
    const bytes = addressBytes(address);
    if (bytes === undefined)
      return { problem: `${name} has the address ${address}, which is not an IP address` };
    // An address inside the overlay cannot be a tunnel endpoint: the tunnel's own packets would be routed
    // back into the tunnel.
    if (bytes.startsWith(fleetPrefix) || (familyOf(bytes) === 4 && isWithin(bytes, peer.block)))
      return {
        problem: `${name} advertises ${address}, which is an address inside the fleet's network`,
      };
    const path = pathTo(this.#ports.machine, bytes);
    if (path === undefined) return { mtuBytes: undefined };
    if (path.isLocal) return { problem: `${name} advertises ${address}, which is this machine` };
    if (peer.nat !== undefined) return { mtuBytes: mtuMinBytes, source: path.source };
    if (path.mtuBytes < mtuMinBytes)
      return {
        problem: `the path to ${name} (${address}) has an MTU of ${path.mtuBytes} bytes: raise it to at least ${mtuMinBytes}, or advertise an address on another link`,
      };
    const family = familyOf(bytes);
    // With WireGuard, the overhead is VXLAN over IPv6 plus WireGuard's own header.
    const overhead = peer.key === undefined ? overheadBytes[family] : overheadBytes[6] + securedBytes[family];
    const leftBytes = Math.min(path.mtuBytes - overhead, mtuMaxBytes);
    const isSmall = leftBytes < mtuMinBytes && peer.isOlder !== true;
    return { mtuBytes: Math.max(leftBytes, mtuMinBytes), source: path.source, isSmall };
  }

  /**
   * Returns the peers that reply over WireGuard. A reply proves that the peer and this node have each other's
   * key.
   */
  async secured(fleetPrefix: string, peers: readonly OverlayPeer[]): Promise<readonly OverlayPeer[]> {
    const echoes = new Map(
      peers.map((peer) => [peer, { address: securedAddress(fleetPrefix, peer.node), bytes: smallestBytes }]),
    );
    const replied = await this.#serialize((echo) => echo.exchange([...echoes.values()]));
    return [...echoes].filter(([, echo]) => replied?.has(echo)).map(([peer]) => peer);
  }

  /**
   * Probes each peer's fabric. Resolves with the largest packet size, up to `mtuBytes`, that got a reply: 0
   * if only small packets did, and undefined if none did. `earlier` returns the last result, which is kept
   * without a search if that size still passes.
   */
  async measure(
    fleetPrefix: string,
    peers: readonly OverlayPeer[],
    mtuBytes: number,
    earlier: (peer: OverlayPeer) => number | undefined,
  ): Promise<ReadonlyMap<OverlayPeer, number | undefined>> {
    const found = await this.#serialize((echo) => this.#measure(echo, fleetPrefix, peers, mtuBytes, earlier));
    return found ?? new Map();
  }

  close(): void {
    this.#isClosed = true;
    this.#echo?.close();
  }

  /**
   * Runs `exchange` after all earlier exchanges have finished, because they share one socket. Resolves with
   * undefined after `close`.
   */
  #serialize<T>(exchange: (echo: PeerEcho) => Promise<T>): Promise<T | undefined> {
    const before = this.#last;
    const result = (async () => {
      await before;
      if (this.#isClosed) return undefined;
      this.#echo ??= new PeerEcho(this.#ports);
      return exchange(this.#echo);
    })();
    this.#last = result.catch(() => {});
    return result;
  }

  async #measure(
    echo: PeerEcho,
    fleetPrefix: string,
    peers: readonly OverlayPeer[],
    mtuBytes: number,
    earlier: (peer: OverlayPeer) => number | undefined,
  ): Promise<ReadonlyMap<OverlayPeer, number | undefined>> {
    const found = new Map<OverlayPeer, number | undefined>();
    const addressOf = ({ node }: OverlayPeer): string =>
      addressBytes(nodeAddress(fleetPrefix, node, "fabric")) ?? "";
    const small = new Map(peers.map((peer) => [peer, { address: addressOf(peer), bytes: smallestBytes }]));
    const fullSize = new Map(peers.map((peer) => [peer, { address: addressOf(peer), bytes: mtuBytes }]));
    const reduced = peers.flatMap((peer) => {
      const bytes = earlier(peer) ?? mtuBytes;
      return bytes > 0 && bytes < mtuBytes ? { peer, address: addressOf(peer), bytes } : [];
    });
    const replied = await echo.exchange([...small.values(), ...fullSize.values(), ...reduced]);
    for (const one of reduced) if (replied.has(one)) found.set(one.peer, one.bytes);
    let lossy: OverlayPeer[] = [];
    for (const [peer, full] of fullSize)
      if (replied.has(full)) found.set(peer, mtuBytes);
      else if (found.has(peer)) continue;
      else if (replied.has(small.get(peer) ?? full)) lossy.push(peer);
      else found.set(peer, undefined);
    // The peers in `lossy` reply only to small packets. The cause is often one link near this node, so search
    // for the first peer's MTU, and try that size on the remaining peers before searching again.
    for (let bytes = mtuBytes; lossy[0] !== undefined;) {
      const passes = await this.#narrow(echo, { address: addressOf(lossy[0]), bytes });
      found.set(lossy[0], passes);
      if (passes !== undefined && passes >= mtuMinBytes) bytes = passes;
      const others = new Map(lossy.slice(1).map((peer) => [peer, { address: addressOf(peer), bytes }]));
      const fitting = await echo.exchange([...others.values()]);
      for (const [peer, echo] of others) if (fitting.has(echo)) found.set(peer, bytes);
      lossy = [...others.keys()].filter((peer) => !found.has(peer));
    }
    return found;
  }

  /**
   * Searches for the path MTU by probing evenly spaced sizes and narrowing the interval. This is needed on a
   * path that drops large packets without an ICMP error. Returns 0 if only small packets pass, and undefined
   * if the path has stopped replying.
   */
  async #narrow(echo: PeerEcho, lost: Echo): Promise<number | undefined> {
    // Repeat the extremes first, because loss or delay may have caused the failure. A full queue delays the
    // last request most.
    const [least, small] = [
      { ...lost, bytes: fragmentBytes },
      { ...lost, bytes: smallestBytes },
    ];
    const first = await echo.exchange([lost, { ...lost }, least, { ...least }, small]);
    let passes = Math.max(...first.keys().map(({ bytes }) => bytes));
    if (passes < fragmentBytes) return first.has(small) ? 0 : undefined;
    let fails = lost.bytes;
    while (fails - passes > 1) {
      const step = Math.max(1, Math.ceil((fails - passes) / triesAtOnce));
      const tries: Echo[] = [];
      for (let bytes = passes + 1; bytes < fails; bytes += step) tries.push({ ...lost, bytes });
      const replied = await echo.exchange(tries);
      const best = Math.max(passes, ...[...replied.keys()].map(({ bytes }) => bytes));
      if (best === passes) break;
      fails = Math.min(fails, best + step);
      passes = best;
    }
    return passes;
  }
}
