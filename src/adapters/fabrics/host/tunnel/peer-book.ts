/** The table of tunnel peers, with the state of the path to each. */
import type { Instant } from "../../../../core/machine.ts";
import type { NodeId } from "../../../../model/ids.ts";
import type { OverlayPeer, OverlayPlace, OverlayWay } from "../../../../ports/overlay.ts";
import { atNextAddress } from "./peer-address.ts";
import { mtuMinBytes, type PathLook, type PeerPaths } from "./peer-paths.ts";
import { readToldKey } from "./wireguard-key.ts";
import { addressBytes, macOf, type ReachedPeer } from "./tunnel-entries.ts";

interface KnownPeer {
  /** The peer as the fleet advertises it. */
  readonly told: OverlayPeer;
  /** The same peer, with the address that is currently in use. */
  peer: OverlayPeer;
  /** When the current address was chosen. */
  movedAt: Instant;
  hasAnswered: boolean;
  readonly sources: readonly string[];
  look: PathLook;
  /**
   * The largest packet that gets a reply, on a path that silently drops larger ones. 0 if even the minimum
   * MTU fails.
   */
  narrowBytes: number | undefined;
  /** When the peer stopped replying. Undefined while it replies, or before the first probe. */
  silentSince: Instant | undefined;
  /** The last round-trip time to the peer's fabric. */
  roundTripMs: number | undefined;
  askedAt: Instant;
  /** When a packet from the peer last arrived. */
  heardAt: Instant;
  /** When traffic to the peer switched to WireGuard. */
  securedAt: Instant | undefined;
}

/**
 * How long a peer's unencrypted packets are still accepted, because it may switch to WireGuard later than
 * this node.
 */
const plainGraceMs = 60_000;

const nothingKnown = {
  hasAnswered: false,
  narrowBytes: undefined,
  silentSince: undefined,
  roundTripMs: undefined,
  askedAt: -Infinity,
  heardAt: -Infinity,
} as const;

/** How long to wait for a reply before trying the next address. */
const triedMs = 3_000;

/** Peers checked per round. Each check takes two netlink requests. */
const looksAtOnce = 100;

export class PeerTable {
  readonly #paths: PeerPaths;
  /** Called when a peer becomes unresponsive or recovers. */
  readonly #waysChanged: () => void;
  readonly #peers = new Map<NodeId, KnownPeer>();
  #nextLook = 0;

  constructor(paths: PeerPaths, waysChanged: () => void) {
    this.#paths = paths;
    this.#waysChanged = waysChanged;
  }

  /** Replaces all peers. Returns the removed ones, and the new or changed ones. */
  set(
    wanted: ReadonlyMap<NodeId, OverlayPeer>,
    place: OverlayPlace,
    now: Instant,
    /** MAC addresses of the nodes that the previous agent run reached over WireGuard. */
    earlier: ReadonlySet<string>,
  ): { readonly gone: readonly NodeId[]; readonly fresh: readonly OverlayPeer[] } {
    const silent = this.silent().length;
    const gone = [...this.#peers.keys()].filter((node) => !wanted.has(node));
    for (const node of gone) this.#peers.delete(node);
    const changed = [...wanted.values()].filter((told) => !isSame(this.#peers.get(told.node)?.told, told));
    const fresh = changed.map((told) => {
      const known = this.#peers.get(told.node);
      const peer = atNextAddress(told, undefined, (one) => this.#mayLead(one, place));
      const sources = [told.address, ...(told.otherAddresses ?? [])]
        .map(addressBytes)
        .filter((address) => address !== undefined);
      const look = this.#paths.look(peer, place);
      const before = known?.peer.key === peer.key ? known?.securedAt : undefined;
      const securedAt = before ?? (peer.key !== undefined && earlier.has(macOf(peer.node)) ? now : undefined);
      this.#peers.set(peer.node, { told, peer, sources, look, securedAt, movedAt: now, ...nothingKnown });
      return peer;
    });
    // New and changed peers have not been probed yet, so the set of unresponsive peers may have shrunk.
    if (this.silent().length !== silent) this.#waysChanged();
    return { gone, fresh };
  }

  /** Returns the peer if packets can be sent to it. */
  reached(node: NodeId): ReachedPeer | undefined {
    const known = this.#peers.get(node);
    if (known === undefined || "problem" in known.look) return undefined;
    return { ...known.peer, isSecured: known.securedAt !== undefined };
  }

  /** Returns the peers that have a key but are not reached over WireGuard yet. */
  unsecured(): readonly OverlayPeer[] {
    return [...this.#peers.values()]
      .filter(({ peer, securedAt }) => peer.key !== undefined && securedAt === undefined)
      .map(({ peer }) => peer);
  }

  secure(peers: readonly OverlayPeer[], now: Instant): void {
    for (const peer of peers) {
      const known = this.#peers.get(peer.node);
      if (known?.peer === peer) known.securedAt = now;
    }
  }

  /** Returns the peers whose traffic is unencrypted, with the reason. */
  plain(): readonly { readonly peer: string; readonly reason: string }[] {
    return [...this.#peers.values()]
      .filter(({ securedAt }) => securedAt === undefined)
      .map(({ peer: { name, key } }) => ({ peer: name, reason: plainReason(key) }));
  }

  all(): readonly OverlayPeer[] {
    return [...this.#peers.values()].map(({ peer }) => peer);
  }

  silent(): readonly OverlayPeer[] {
    return [...this.#peers.values()]
      .filter(({ silentSince }) => silentSince !== undefined)
      .map(({ peer }) => peer);
  }

  /** Returns the responsive peers that were last probed at or before `since`, oldest first. */
  due(since: Instant): readonly OverlayPeer[] {
    return [...this.#peers.values()]
      .filter(
        ({ look, silentSince, askedAt }) =>
          !("problem" in look) && silentSince === undefined && askedAt <= since,
      )
      .toSorted((a, b) => a.askedAt - b.askedAt)
      .map(({ peer }) => peer);
  }

  answered(peer: OverlayPeer, askedAt: Instant, roundTripMs: number): void {
    const known = this.#peers.get(peer.node);
    if (known?.peer !== peer) return;
    known.askedAt = askedAt;
    known.roundTripMs = roundTripMs;
    known.hasAnswered = true;
    this.#noteSilence(known, undefined);
  }

  /** Records a failed probe. Returns true if the peer was not already unresponsive. */
  fellSilent(peer: OverlayPeer, askedAt: Instant): boolean {
    const known = this.#peers.get(peer.node);
    if (known?.peer !== peer) return false;
    const isNews = known.silentSince === undefined;
    known.askedAt = askedAt;
    known.roundTripMs = undefined;
    this.#noteSilence(known, known.silentSince ?? askedAt);
    return isNews;
  }

  /** Records that packets arrived from the peers that match `isHeard`. */
  heard(isHeard: (peer: OverlayPeer) => boolean, now: Instant): void {
    for (const known of this.#peers.values()) if (isHeard(known.peer)) known.heardAt = now;
  }

  isHeard(node: NodeId, since: Instant): boolean {
    return (this.#peers.get(node)?.heardAt ?? -Infinity) > since;
  }

  /** Returns the last probe result of each peer that has been probed. `port` is the VXLAN port. */
  ways(port: number): readonly OverlayWay[] {
    return [...this.#peers.values()]
      .filter(({ roundTripMs, silentSince }) => roundTripMs !== undefined || silentSince !== undefined)
      .map(({ peer, roundTripMs, silentSince, heardAt, securedAt }) => ({
        node: peer.node,
        address: peer.address,
        port: securedAt === undefined ? port : (readToldKey(peer.key ?? "")?.port ?? port),
        ...(silentSince === undefined
          ? { roundTripMs, isHeard: true }
          : { roundTripMs: undefined, isHeard: heardAt > silentSince }),
      }));
  }

  /** Returns the addresses that may send unencrypted packets, in hexadecimal. */
  sources(now: Instant): readonly string[] {
    return [...this.#peers.values()]
      .filter(({ securedAt }) => securedAt === undefined || now - securedAt < plainGraceMs)
      .flatMap(({ sources }) => sources);
  }

  /**
   * Rechecks the paths of the next batch of peers, because an MTU, address or route may have changed. A peer
   * that has never replied moves to its next address. Returns the peers whose path changed.
   */
  lookAgain(place: OverlayPlace, now: Instant): readonly OverlayPeer[] {
    const round = [...this.#peers.values()].slice(this.#nextLook, this.#nextLook + looksAtOnce);
    this.#nextLook = round.length < looksAtOnce ? 0 : this.#nextLook + looksAtOnce;
    return round
      .filter((known) => {
        const before = JSON.stringify([known.peer.address, known.look]);
        if (!known.hasAnswered && now - known.movedAt > triedMs && known.silentSince !== undefined) {
          const next = atNextAddress(known.told, known.peer.address, (one) => this.#mayLead(one, place));
          if (next.address !== known.peer.address) Object.assign(known, { peer: next, movedAt: now });
        }
        known.look = this.#paths.look(known.peer, place);
        if (JSON.stringify([known.peer.address, known.look]) === before) return false;
        known.narrowBytes = undefined;
        return true;
      })
      .map(({ peer }) => peer);
  }

  #mayLead(peer: OverlayPeer, place: OverlayPlace): boolean {
    const look = this.#paths.look(peer, place);
    return !("problem" in look) && look.mtuBytes !== undefined;
  }

  /** Records the result of `PeerPaths.measure` for packets up to `mtuBytes`. */
  hear(found: ReadonlyMap<OverlayPeer, number | undefined>, mtuBytes: number, now: Instant): void {
    for (const [peer, bytes] of found) {
      const known = this.#peers.get(peer.node);
      if (known?.peer !== peer) continue;
      this.#noteSilence(known, bytes === undefined ? (known.silentSince ?? now) : undefined);
      known.hasAnswered ||= bytes !== undefined;
      if (bytes !== undefined && bytes < mtuBytes) known.narrowBytes = bytes;
    }
  }

  #noteSilence(known: KnownPeer, since: Instant | undefined): void {
    const isNews = (known.silentSince === undefined) !== (since === undefined);
    known.silentSince = since;
    if (isNews) this.#waysChanged();
  }

  /** Returns the largest MTU that works for all peers. */
  mtuBytes(): number | undefined {
    let least: number | undefined;
    for (const { look, narrowBytes } of this.#peers.values()) {
      if ("problem" in look) continue;
      for (const bytes of [look.mtuBytes, narrowBytes])
        if (bytes !== undefined && bytes >= mtuMinBytes) least = Math.min(bytes, least ?? bytes);
    }
    return least;
  }

  /** Returns human-readable descriptions of path problems. */
  problems(): readonly string[] {
    return [...this.#peers.values()].map(problemOf).filter((problem) => problem !== undefined);
  }
}

function isSame(one: OverlayPeer | undefined, other: OverlayPeer): boolean {
  if (one === undefined || one.address !== other.address || one.block !== other.block) return false;
  return (
    one.name === other.name &&
    one.key === other.key &&
    String(one.otherAddresses) === String(other.otherAddresses)
  );
}

function plainReason(key: string | undefined): string {
  if (key === undefined) return "it does not encrypt";
  const port = readToldKey(key)?.port;
  return `no reply over WireGuard yet; if this persists, check that firewalls allow UDP port ${port} in both directions`;
}

function problemOf({ peer, look, narrowBytes }: KnownPeer): string | undefined {
  const who = `${peer.name} (${peer.address})`;
  if ("problem" in look) return look.problem;
  if (look.mtuBytes === undefined) return `this machine has no route to ${who}`;
  if (narrowBytes === 0) return `the path to ${who} drops packets of normal size: only small ones arrive`;
  return undefined;
}
