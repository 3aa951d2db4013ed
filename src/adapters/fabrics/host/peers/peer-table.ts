/** The table of tunnel peers, with the state of the path to each. */
import type { Instant } from "../../../../core/machine.ts";
import type { NodeId } from "../../../../model/ids.ts";
import { wireguardRemedies } from "../../../../model/network/encryption.ts";
import {
  isOutboundOnly,
  type OverlayPeer,
  type OverlayPlace,
  type OverlayPath,
} from "../../../../ports/overlay.ts";
import { atNextAddress, formatPeer } from "./peer-address.ts";
import { echoTimeoutMs } from "./peer-echo.ts";
import { defaultMtuBytes, mtuMinBytes, type PathCheck, type PeerPaths } from "./path-mtu.ts";
import { parseAdvertisedKey } from "../wireguard/wireguard-key.ts";
import { defaultWireguardPort } from "../wireguard/wireguard-port.ts";
import { addressBytes, macOf, type ReachedPeer } from "../tunnel/tunnel-entries.ts";

interface KnownPeer {
  /** The peer as the fleet advertises it. */
  readonly advertised: OverlayPeer;
  /** The same peer, with the address that is currently in use. */
  peer: OverlayPeer;
  /** When the peer was added, or last changed its advertised record. */
  readonly addedAt: Instant;
  /** When the current address was chosen. */
  movedAt: Instant;
  hasReplied: boolean;
  readonly sources: readonly string[];
  path: PathCheck;
  /**
   * The largest packet that gets a reply, on a path that silently drops larger ones. 0 if only small
   * packets pass.
   */
  pathMtuBytes: number | undefined;
  /** When the peer stopped replying. Undefined while it replies, or before the first probe. */
  unresponsiveSince: Instant | undefined;
  /** True once `takeOutages` has returned the current outage. */
  isOutageTaken: boolean;
  /** The last round-trip time to the peer's fabric. */
  roundTripMs: number | undefined;
  probedAt: Instant;
  /** When a packet from the peer last arrived. */
  receivedAt: Instant;
  /** True if traffic to the peer uses WireGuard. */
  isSecured: boolean;
}

const nothingKnown = {
  hasReplied: false,
  pathMtuBytes: undefined,
  unresponsiveSince: undefined,
  isOutageTaken: false,
  roundTripMs: undefined,
  probedAt: -Infinity,
  receivedAt: -Infinity,
} as const;

/** How long to wait for a reply before trying the next address. */
const addressTimeoutMs = 3_000;

/** A peer sends an echo request at least this often. */
const requestIntervalMs = 8_000;

/** Peers checked per round. Each check takes two netlink requests. */
const checksPerRound = 100;

export class PeerTable {
  readonly #paths: PeerPaths;
  /** Called when a peer becomes unresponsive or recovers. */
  readonly #pathsChanged: () => void;
  readonly #peers = new Map<NodeId, KnownPeer>();
  #nextCheck = 0;

  constructor(paths: PeerPaths, pathsChanged: () => void) {
    this.#paths = paths;
    this.#pathsChanged = pathsChanged;
  }

  /** Replaces all peers. Returns the removed peers as `gone`, and the new or changed peers as `fresh`. */
  set(
    wanted: ReadonlyMap<NodeId, OverlayPeer>,
    place: OverlayPlace,
    now: Instant,
    /** MAC addresses of the nodes that the previous agent run reached over WireGuard. */
    earlier: Pick<ReadonlySet<string>, "has">,
  ): { readonly gone: readonly NodeId[]; readonly fresh: readonly OverlayPeer[] } {
    const unresponsive = this.unresponsive().length;
    const gone = [...this.#peers.keys()].filter((node) => !wanted.has(node));
    for (const node of gone) this.#peers.delete(node);
    const changed = [...wanted.values()].filter(
      (peer) => !isSame(this.#peers.get(peer.node)?.advertised, peer),
    );
    const fresh = changed.map((advertised) => {
      const known = this.#peers.get(advertised.node);
      const peer = atNextAddress(advertised, undefined, (one) => this.#isUsable(one, place));
      const sources = (allowsPlain(peer) ? [advertised.address, ...(advertised.otherAddresses ?? [])] : [])
        .map(addressBytes)
        .filter((address) => address !== undefined);
      const path = this.#check(peer, place);
      const wasSecured = (known?.peer.key === peer.key && known?.isSecured) || earlier.has(macOf(peer.node));
      this.#peers.set(peer.node, {
        advertised,
        peer,
        sources,
        path,
        isSecured: peer.key !== undefined && (wasSecured || !allowsPlain(peer)),
        addedAt: now,
        movedAt: now,
        ...nothingKnown,
      });
      return peer;
    });
    // New and changed peers have not been probed yet, so the set of unresponsive peers may have shrunk.
    if (this.unresponsive().length !== unresponsive) this.#pathsChanged();
    return { gone, fresh };
  }

  /** Returns the peer, or undefined if it is unknown or its path has a problem. */
  reached(node: NodeId): ReachedPeer | undefined {
    const known = this.#peers.get(node);
    if (known === undefined || "problem" in known.path) return undefined;
    const ipv4MtuBytes = belowMinimum(known.pathMtuBytes);
    return {
      ...known.peer,
      isSecured: known.isSecured,
      ipv4MtuBytes,
      isFragmented:
        known.path.isSmall === true || (ipv4MtuBytes !== undefined && known.peer.isOlder !== true),
    };
  }

  /** Returns the peers that have a key but are not reached over WireGuard yet. */
  unsecured(): readonly OverlayPeer[] {
    return [...this.#peers.values()]
      .filter(({ peer, isSecured }) => peer.key !== undefined && !isSecured)
      .map(({ peer }) => peer);
  }

  secure(peers: readonly OverlayPeer[]): void {
    for (const peer of peers) {
      const known = this.#peers.get(peer.node);
      if (known?.peer === peer) known.isSecured = true;
    }
    if (peers.length > 0) this.#pathsChanged();
  }

  /** Returns the peers whose traffic is unencrypted, with the reason, which is `keyless` for a peer without a key. */
  plain(keyless: string): readonly { readonly peer: string; readonly reason: string }[] {
    return [...this.#peers.values()]
      .filter(({ peer, isSecured }) => !isSecured && allowsPlain(peer))
      .map(({ peer: { name, key } }) => ({ peer: name, reason: plainReason(key, keyless) }));
  }

  all(): readonly OverlayPeer[] {
    return [...this.#peers.values()].map(({ peer }) => peer);
  }

  unresponsive(): readonly OverlayPeer[] {
    return [...this.#peers.values()]
      .filter(({ unresponsiveSince }) => unresponsiveSince !== undefined)
      .map(({ peer }) => peer);
  }

  /** Returns the unresponsive peers that were added at or before `addedBy`, each once per outage. */
  takeOutages(addedBy: Instant): readonly OverlayPeer[] {
    const outages = [...this.#peers.values()].filter(
      ({ unresponsiveSince, isOutageTaken, addedAt }) =>
        unresponsiveSince !== undefined && !isOutageTaken && addedAt <= addedBy,
    );
    for (const known of outages) known.isOutageTaken = true;
    return outages.map(({ peer }) => peer);
  }

  /** Returns the responsive peers that were last probed at or before `since`, oldest first. */
  due(since: Instant): readonly OverlayPeer[] {
    return [...this.#peers.values()]
      .filter(
        ({ path, unresponsiveSince, probedAt }) =>
          !("problem" in path) && unresponsiveSince === undefined && probedAt <= since,
      )
      .toSorted((a, b) => a.probedAt - b.probedAt)
      .map(({ peer }) => peer);
  }

  recordReply(peer: OverlayPeer, requestedAt: Instant, roundTripMs: number): void {
    const known = this.#peers.get(peer.node);
    if (known?.peer !== peer) return;
    const isFirst = known.roundTripMs === undefined;
    known.probedAt = requestedAt;
    known.roundTripMs = roundTripMs;
    known.hasReplied = true;
    this.#setUnresponsive(known, undefined);
    if (isFirst && peer.nat !== undefined) this.#pathsChanged();
  }

  recordTimeout(peer: OverlayPeer, requestedAt: Instant): void {
    const known = this.#peers.get(peer.node);
    if (known?.peer !== peer) return;
    if (isCongested(known, requestedAt)) return this.recordReply(peer, requestedAt, echoTimeoutMs);
    known.probedAt = requestedAt;
    known.roundTripMs = undefined;
    this.#setUnresponsive(known, known.unresponsiveSince ?? requestedAt);
  }

  /** Records that packets arrived from the peers that match `hasReceived`. */
  recordReceived(hasReceived: (peer: OverlayPeer) => boolean, now: Instant): void {
    for (const known of this.#peers.values()) if (hasReceived(known.peer)) known.receivedAt = now;
  }

  hasReceived(node: NodeId, since: Instant): boolean {
    return (this.#peers.get(node)?.receivedAt ?? -Infinity) > since;
  }

  /** Returns the last probe result of each peer that has been probed. `port` is the VXLAN port. */
  paths(port: number): readonly OverlayPath[] {
    return [...this.#peers.values()]
      .filter(
        ({ roundTripMs, unresponsiveSince }) => roundTripMs !== undefined || unresponsiveSince !== undefined,
      )
      .map(({ peer, path, roundTripMs, unresponsiveSince, receivedAt, isSecured }) => ({
        node: peer.node,
        address: peer.address,
        ...(peer.nat === undefined ? {} : { nat: peer.nat }),
        isEncrypted: isSecured,
        ...("problem" in path && { isRefused: true }),
        port:
          !isSecured && allowsPlain(peer)
            ? port
            : (parseAdvertisedKey(peer.key ?? "")?.port ?? defaultWireguardPort),
        ...(unresponsiveSince === undefined
          ? { roundTripMs, isHeard: true }
          : { roundTripMs: undefined, isHeard: receivedAt > unresponsiveSince }),
      }));
  }

  /** Returns the addresses that may send unencrypted packets, in hexadecimal. */
  sources(): readonly string[] {
    return [...this.#peers.values()].flatMap(({ sources }) => sources);
  }

  /**
   * Rechecks the paths of the next batch of peers, because an MTU, address or route may have changed. A peer
   * that has never replied moves to its next address. Returns the peers whose path changed.
   */
  recheckPaths(place: OverlayPlace, now: Instant): readonly OverlayPeer[] {
    const round = [...this.#peers.values()].slice(this.#nextCheck, this.#nextCheck + checksPerRound);
    this.#nextCheck = round.length < checksPerRound ? 0 : this.#nextCheck + checksPerRound;
    return round
      .filter((known) => {
        const before = JSON.stringify([known.peer.address, known.path]);
        if (
          !known.hasReplied &&
          now - known.movedAt > addressTimeoutMs &&
          known.unresponsiveSince !== undefined
        ) {
          const next = atNextAddress(known.advertised, known.peer.address, (one) =>
            this.#isUsable(one, place),
          );
          if (next.address !== known.peer.address) Object.assign(known, { peer: next, movedAt: now });
        }
        known.path = this.#check(known.peer, place);
        if (JSON.stringify([known.peer.address, known.path]) === before) return false;
        known.pathMtuBytes = undefined;
        return true;
      })
      .map(({ peer }) => peer);
  }

  /** A path with a problem gets no route. */
  #check(peer: OverlayPeer, place: OverlayPlace): PathCheck {
    if (!lacksKey(peer)) return this.#paths.check(peer, place);
    const remedies = wireguardRemedies("the machine without WireGuard");
    return {
      problem: `the path to ${peer.name} needs WireGuard on both machines, and carries nothing: ${remedies}`,
    };
  }

  #isUsable(peer: OverlayPeer, place: OverlayPlace): boolean {
    const path = this.#paths.check(peer, place);
    return !("problem" in path) && path.mtuBytes !== undefined;
  }

  /** Records the result of `PeerPaths.measure` for packets up to `mtuBytes`. Returns the nodes with a new MTU. */
  recordMeasurement(
    found: ReadonlyMap<OverlayPeer, number | undefined>,
    mtuBytes: number,
    now: Instant,
  ): readonly NodeId[] {
    const resized: NodeId[] = [];
    for (const [peer, bytes] of found) {
      const known = this.#peers.get(peer.node);
      if (known?.peer !== peer) continue;
      const isSilent = bytes === undefined && !isCongested(known, now - echoTimeoutMs);
      this.#setUnresponsive(known, isSilent ? (known.unresponsiveSince ?? now) : undefined);
      if (peer.nat !== undefined && known.roundTripMs === undefined) known.probedAt = -Infinity;
      known.hasReplied ||= bytes !== undefined;
      const before = known.pathMtuBytes;
      if (bytes !== undefined && bytes < mtuBytes) known.pathMtuBytes = bytes;
      else if (bytes !== undefined && bytes > (before ?? Infinity)) known.pathMtuBytes = undefined;
      if (known.pathMtuBytes !== before) resized.push(peer.node);
    }
    return resized;
  }

  #setUnresponsive(known: KnownPeer, since: Instant | undefined): void {
    const hasChanged = (known.unresponsiveSince === undefined) !== (since === undefined);
    known.unresponsiveSince = since;
    if (since === undefined) known.isOutageTaken = false;
    if (hasChanged) this.#pathsChanged();
  }

  /** Returns the largest MTU that works for all peers. A small link sets no limit, because any packet passes it. */
  mtuBytes(): number | undefined {
    let least: number | undefined;
    for (const { path, pathMtuBytes } of this.#peers.values()) {
      if ("problem" in path || path.isSmall === true) continue;
      for (const bytes of [path.mtuBytes, pathMtuBytes])
        if (bytes !== undefined && bytes > 0) least = Math.max(mtuMinBytes, Math.min(bytes, least ?? bytes));
    }
    return (
      least ?? (this.#peers.values().some(({ path }) => "isSmall" in path) ? defaultMtuBytes : undefined)
    );
  }

  /** Returns human-readable descriptions of path problems. */
  problems(): readonly string[] {
    return [...this.#peers.values()].map(problemOf).filter((problem) => problem !== undefined);
  }
}

function allowsPlain({ nat, needsEncryption }: OverlayPeer): boolean {
  return nat === undefined && needsEncryption === undefined;
}

function lacksKey({ key, needsEncryption }: OverlayPeer): boolean {
  return needsEncryption === true && key === undefined;
}

/**
 * Returns true if a missing reply is probably only late. The peer's own requests pass NAT and WireGuard only
 * while both directions work, and a new handshake would interrupt the replicas' traffic.
 */
function isCongested({ peer, receivedAt }: KnownPeer, requestedAt: Instant): boolean {
  return peer.nat !== undefined && requestedAt - receivedAt < requestIntervalMs;
}

function isSame(one: OverlayPeer | undefined, other: OverlayPeer): boolean {
  if (one === undefined || one.address !== other.address || one.block !== other.block) return false;
  return (
    one.name === other.name &&
    one.key === other.key &&
    one.nat === other.nat &&
    one.needsEncryption === other.needsEncryption &&
    one.isOlder === other.isOlder &&
    String(one.otherAddresses) === String(other.otherAddresses)
  );
}

function plainReason(key: string | undefined, keyless: string): string {
  if (key === undefined) return keyless;
  const port = parseAdvertisedKey(key)?.port;
  return `no reply over WireGuard yet; if this persists, check that firewalls allow UDP port ${port} in both directions`;
}

function problemOf({ peer, path, pathMtuBytes }: KnownPeer): string | undefined {
  // An outbound-only node reports missing WireGuard itself, so that not every peer repeats the problem.
  if (isOutboundOnly(peer) && peer.key === undefined) return undefined;
  const who = formatPeer(peer);
  if ("problem" in path) return path.problem;
  if (path.mtuBytes === undefined) return `this machine has no route to ${who}`;
  if (pathMtuBytes === 0) return `the path to ${who} drops packets of normal size: only small ones arrive`;
  if (belowMinimum(pathMtuBytes) === undefined || peer.isOlder !== true) return undefined;
  return `the path to ${who} has a small MTU, which leaves ${pathMtuBytes} bytes for a replica's packet: larger UDP packets over IPv6 are lost until you upgrade ${peer.name}`;
}

function belowMinimum(mtuBytes: number | undefined): number | undefined {
  return mtuBytes !== undefined && mtuBytes > 0 && mtuBytes < mtuMinBytes ? mtuBytes : undefined;
}
