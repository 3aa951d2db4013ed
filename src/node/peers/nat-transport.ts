/**
 * A transport that also reaches outbound-only nodes. Traffic for a relayed address goes to one of the node's
 * relays, which forwards it over the node's reverse connection. See docs/internals/protocols/relays.md.
 */
import type { Instant } from "../../core/machine.ts";
import { isRelayed } from "../../model/fleet/relayed-address.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { PeerAddress, ProbeOutcome, TransportHandlers } from "../../ports/transport.ts";
import { decodeAs, encode } from "../../wire/encoding/codec.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { RelayTransport, type RelayTransportPorts, type Route } from "./relay-transport.ts";

/** An outbound-only node posts an empty message on this channel to each of its relays, at this interval. */
export const heartbeatChannel = "relay.heartbeat";
export const heartbeatMs = 400;
/** A node counts as alive for this long after a heartbeat. */
const heartbeatValidMs = 1_000;
/** Time that nodes get to reconnect to a relay that has restarted. */
const reconnectMs = 10_000;
/** The fraction of a probe's timeout for which the relay waits. The rest is for the round trip to the relay. */
const relayShare = 0.6;

export interface NatTransportPorts extends Omit<RelayTransportPorts, "through"> {
  readonly clock: Clock;
  /** Returns the known relays behind a node's relayed addresses. */
  readonly relaysOf: (node: PeerAddress) => readonly PeerAddress[];
  /** Returns true if the member is alive and responds to this node directly. */
  readonly isResponding: (id: NodeId) => boolean;
}

export class NatTransport extends RelayTransport {
  readonly #ports: NatTransportPorts;
  readonly #self: NodeId;
  /** For each outbound-only node, the relay through which it last responded to a probe. */
  readonly #lastWorking = new Map<NodeId, NodeId>();
  readonly #heartbeatAt = new Map<NodeId, Instant>();
  #startedAt: Instant = 0;

  constructor(ports: NatTransportPorts, self: NodeId) {
    super({ ...ports, through: () => undefined }, "relay");
    this.#ports = ports;
    this.#self = self;
  }

  override start(handlers: TransportHandlers): Promise<void> {
    const { clock } = this.#ports;
    this.#startedAt = clock.now();
    return super.start({
      ...handlers,
      post: (from, channel, payload) => {
        if (channel === heartbeatChannel) this.#heartbeatAt.set(from, clock.now());
        else handlers.post(from, channel, payload);
      },
      call: (from, method, payload) =>
        method === methods.relayProbe.name ? this.#serveProbe(payload) : handlers.call(from, method, payload),
    });
  }

  override probe(to: PeerAddress, options: { readonly timeoutMs: number }): Promise<ProbeOutcome> {
    return isRelayed(to) ? this.#probeThroughRelays(to, options.timeoutMs) : super.probe(to, options);
  }

  /** Drops the state about a node that is no longer a member. */
  forget(id: NodeId): void {
    this.#lastWorking.delete(id);
    this.#heartbeatAt.delete(id);
  }

  protected override route(to: PeerAddress): Route {
    if (!isRelayed(to)) return { to, relay: undefined };
    const relays = this.#ports.relaysOf(to);
    const usable = relays.filter(({ id }) => this.#ports.isResponding(id));
    const relay =
      usable.find(({ id }) => id === this.#self && this.#hasHeartbeat(to.id)) ??
      usable.find(({ id }) => id === this.#lastWorking.get(to.id)) ??
      usable[0] ??
      relays[0];
    return { to: { id: to.id, addresses: [] }, relay: relay?.id === this.#self ? undefined : relay };
  }

  /**
   * Asks all relays at once. If no relay knows anything, the outcome is `refused`, which gives the node the
   * grace period of a restarting agent to find another relay.
   */
  #probeThroughRelays(to: PeerAddress, timeoutMs: number): Promise<ProbeOutcome> {
    const { promise, resolve } = Promise.withResolvers<ProbeOutcome>();
    const asked = this.#ports.relaysOf(to).map(async (relay) => {
      const outcome = await this.#askRelay(relay, to.id, timeoutMs).catch(() => "unknown");
      if (outcome === "answered") {
        this.#lastWorking.set(to.id, relay.id);
        resolve(outcome);
      }
      return outcome;
    });
    void Promise.all(asked).then((outcomes) => {
      const known = outcomes.filter((outcome) => outcome !== "unknown");
      resolve(known.length > 0 && known.every((outcome) => outcome === "timeout") ? "timeout" : "refused");
    });
    return promise;
  }

  async #askRelay(relay: PeerAddress, node: NodeId, timeoutMs: number): Promise<ProbeOutcome | "unknown"> {
    if (relay.id === this.#self) return this.#probeAsRelay(node, timeoutMs);
    const { name, response } = methods.relayProbe;
    const request = encode({ node, timeoutMs: Math.ceil(timeoutMs * relayShare) });
    return decodeAs(response, await this.#ports.transport.call(relay, name, request, { timeoutMs })).outcome;
  }

  async #serveProbe(payload: Uint8Array): Promise<Uint8Array> {
    const { node, timeoutMs } = decodeAs(methods.relayProbe.request, payload);
    return encode({ outcome: await this.#probeAsRelay(node, timeoutMs) });
  }

  async #probeAsRelay(id: NodeId, timeoutMs: number): Promise<ProbeOutcome | "unknown"> {
    const { transport, clock } = this.#ports;
    const outcome = await transport.probe({ id, addresses: [] }, { timeoutMs });
    if (outcome !== "timeout") return outcome;
    // A congested link delays every response beyond the timeout, but heartbeats keep arriving.
    if (this.#hasHeartbeat(id)) return "answered";
    return this.#heartbeatAt.has(id) || clock.now() - this.#startedAt > reconnectMs ? "timeout" : "unknown";
  }

  #hasHeartbeat(id: NodeId): boolean {
    return this.#ports.clock.now() - (this.#heartbeatAt.get(id) ?? -Infinity) < heartbeatValidMs;
  }
}
