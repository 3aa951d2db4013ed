/**
 * Liveness and latency checks of peers, with ICMPv6 echo through the tunnel. Each round probes a fixed number
 * of peers, least recently probed first, so traffic does not grow with the fleet. `PeerDiscovery` retries
 * unresponsive peers.
 *
 * Incoming echo requests show which direction is blocked: if an unresponsive peer's requests reach this node,
 * the blocked direction is from this node to the peer.
 */
import type { Instant } from "../../../../core/machine.ts";
import { commandName } from "../../../../model/problems/advice-text.ts";
import type { NodeId } from "../../../../model/ids.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import type { OverlayPeer } from "../../../../ports/overlay.ts";
import { EchoSocket } from "./echo-socket.ts";
import { formatPeer } from "./peer-address.ts";
import type { PeerTable } from "./peer-table.ts";
import { PeerEcho, smallestBytes, type PeerEchoPorts } from "./peer-echo.ts";
import { fabricAddress } from "../tunnel/tunnel-entries.ts";

export interface PeerLivenessPorts extends PeerEchoPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly peers: PeerTable;
}

/** Peers probed per round. Rounds are about two seconds apart. */
const probesPerRound = 16;
const probeIntervalMs = 4_000;
/** `probeAll` skips peers whose result is newer than this. */
const freshMs = 2_000;
/** How long `probeAll` waits, which is enough to detect a peer that just became unresponsive. */
const waitMs = 2_000;
/** How long `probeAll` waits for peers that were already unresponsive. */
const shortWaitMs = 300;
/**
 * How long a new peer may be unresponsive without a warning. A node advertises its IPv4 block before it sets
 * up its tunnel, which takes seconds on a busy machine.
 */
const startupGraceMs = 30_000;
const namedMax = 5;
const readsMax = 2_000;
/**
 * How long `receivesFrom` listens. This is longer than a peer takes to send an echo request and all its
 * retries.
 */
const listenMs = 1_500;
const pollIntervalMs = 20;

export class PeerLiveness {
  readonly #ports: PeerLivenessPorts;
  #echo: PeerEcho | undefined;
  #requestSocket: EchoSocket | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #isProbing = false;
  #isClosed = false;

  constructor(ports: PeerLivenessPorts) {
    this.#ports = ports;
  }

  /** Runs one round of probes. Never rejects, because no caller awaits it. */
  async beat(fleetPrefix: string): Promise<void> {
    this.#logOutages();
    try {
      this.#listen(fleetPrefix);
    } catch (error) {
      this.#ports.log.warn("could not probe other machines", { error: String(error) });
      return;
    }
    if (this.#isProbing) return;
    await this.#serialize(fleetPrefix, (now) =>
      this.#ports.peers.due(now - probeIntervalMs).slice(0, probesPerRound),
    );
  }

  /**
   * Probes all peers without a fresh result, and some unresponsive ones, which may have recovered. Waits at
   * most two seconds.
   */
  async probeAll(fleetPrefix: string): Promise<void> {
    const { clock, peers } = this.#ports;
    this.#listen(fleetPrefix);
    const silent = peers.unresponsive().slice(0, probesPerRound);
    const late = new AbortController();
    const within = (pending: Promise<unknown>, milliseconds: number): Promise<unknown> =>
      Promise.race([pending, pause(clock, milliseconds, late.signal)]);
    await Promise.all([
      within(
        this.#serialize(fleetPrefix, (now) => peers.due(now - freshMs)),
        waitMs,
      ),
      within(Promise.allSettled(silent.map((peer) => this.probe(fleetPrefix, peer))), shortWaitMs),
    ]);
    late.abort();
  }

  /** Probes one peer immediately, concurrently with any other exchange. */
  async probe(fleetPrefix: string, peer: OverlayPeer): Promise<void> {
    this.#listen(fleetPrefix);
    const echo = new PeerEcho(this.#ports);
    try {
      await this.#probe(echo, fleetPrefix, [peer]);
    } finally {
      echo.close();
    }
  }

  /**
   * Listens for `listenMs`, and returns true if an echo request from `node` arrives. The caller must make
   * that node send requests at the same time.
   */
  async receivesFrom(fleetPrefix: string, node: NodeId): Promise<boolean> {
    const { clock, peers } = this.#ports;
    this.#listen(fleetPrefix);
    const since = clock.now();
    while (!this.#isClosed && clock.now() - since < listenMs) {
      await pause(clock, pollIntervalMs);
      this.#listen(fleetPrefix);
      if (peers.hasReceived(node, since)) return true;
    }
    return false;
  }

  close(): void {
    this.#isClosed = true;
    this.#echo?.close();
    this.#requestSocket?.close();
  }

  /** Probes the peers that `choose` returns, after all earlier calls have finished. */
  #serialize(fleetPrefix: string, choose: (now: Instant) => readonly OverlayPeer[]): Promise<void> {
    const before = this.#last;
    const pending = (async () => {
      await before;
      const { clock, log } = this.#ports;
      const due = choose(clock.now());
      if (due.length === 0 || this.#isClosed) return;
      this.#isProbing = true;
      try {
        this.#echo ??= new PeerEcho(this.#ports);
        await this.#probe(this.#echo, fleetPrefix, due);
      } catch (error) {
        log.warn("could not probe other machines", { error: String(error) });
      }
      this.#isProbing = false;
    })();
    this.#last = pending;
    return pending;
  }

  async #probe(echo: PeerEcho, fleetPrefix: string, due: readonly OverlayPeer[]): Promise<void> {
    const { clock, peers } = this.#ports;
    const requestedAt = clock.now();
    const pending = new Map(
      due.map((peer) => [{ address: fabricAddress(fleetPrefix, peer.node), bytes: smallestBytes }, peer]),
    );
    const replied = await echo.exchange([...pending.keys()], (request, roundTripMs) => {
      const peer = pending.get(request);
      if (peer !== undefined) peers.recordReply(peer, requestedAt, roundTripMs);
    });
    if (this.#isClosed) return;
    for (const [request, peer] of pending) if (!replied.has(request)) peers.recordTimeout(peer, requestedAt);
  }

  /** Logs each outage once, including an outage that `PeerDiscovery` detected first. */
  #logOutages(): void {
    const { clock, log, peers } = this.#ports;
    const silent = peers.takeOutages(clock.now() - startupGraceMs).map(formatPeer);
    if (silent.length === 0) return;
    const others = silent.length > namedMax ? `, and ${silent.length - namedMax} more` : "";
    log.warn(
      `replicas on other machines are not responding; run ${commandName("look-at-network")} for details`,
      {
        machines: silent.slice(0, namedMax).join(", ") + others,
      },
    );
  }

  /** Records the senders of the echo requests that arrived since the last call. */
  #listen(fleetPrefix: string): void {
    if (this.#isClosed) return;
    const { clock, peers, within } = this.#ports;
    const requestSocket = (this.#requestSocket ??= within(() => new EchoSocket("request")));
    const sources = new Set<string>();
    const type = Buffer.alloc(1);
    // Bound the loop, because a replica may send requests faster than the loop reads them.
    for (let count = 0; count < readsMax; count += 1) {
      const received = requestSocket.receive(type);
      if (received === undefined) break;
      sources.add(received.source);
    }
    if (sources.size === 0) return;
    peers.recordReceived(({ node }) => sources.has(fabricAddress(fleetPrefix, node)), clock.now());
  }
}
