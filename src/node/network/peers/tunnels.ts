/**
 * Tunnels on demand, for a partial view. The overlay's peers are the members in the view, so a tunnel opens
 * with a subscription. A call then confirms that the other end has configured its kernel too.
 */
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Peers } from "../../peers/peers.ts";

/** A tunnel outlasts its last listed replica by this time, so that established connections can finish. */
const lingerMs = 600_000;
const openTimeoutMs = 1_500;
const pollMs = 10;

export interface TunnelsPorts {
  readonly clock: Clock;
  readonly discovery: Pick<Discovery, "subscribe" | "known">;
  readonly peers: Pick<Peers, "self" | "call" | "handle">;
  readonly isConfigured: (node: NodeId) => boolean;
  /** Adds the node's replicas to their services. */
  readonly opened: (node: NodeId) => Promise<void>;
}

export class Tunnels {
  readonly opening = new Set<NodeId>();
  readonly #ports: TunnelsPorts;
  readonly #all = new Map<NodeId, { neededAt: Instant; readonly opened: Promise<void> }>();

  constructor(ports: TunnelsPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.tunnel, (from) => this.#untilConfigured(from).then(() => ({})));
  }

  /** Resolves once both ends of each tunnel are configured, or after a timeout. */
  async open(nodes: readonly NodeId[]): Promise<void> {
    const { clock, discovery, peers } = this.#ports;
    const { size } = this.#all;
    for (const node of nodes.filter((one) => one !== peers.self))
      this.#all.set(node, { neededAt: clock.now(), opened: this.#all.get(node)?.opened ?? this.#open(node) });
    if (this.#all.size > size) discovery.subscribe("tunnels", [...this.#all.keys()]);
    await Promise.all(nodes.flatMap((node) => this.#all.get(node)?.opened ?? []));
  }

  has(node: NodeId): boolean {
    return this.#all.has(node);
  }

  sweep(needed: readonly NodeId[]): void {
    const { clock, discovery } = this.#ports;
    void this.open([...needed, ...needed.flatMap((node) => this.#relaysTo(node))]);
    for (const [node, { neededAt }] of this.#all)
      if (clock.now() > neededAt + lingerMs) this.#all.delete(node);
    discovery.subscribe("tunnels", [...this.#all.keys()]);
  }

  async #open(node: NodeId): Promise<void> {
    const { peers, discovery, opened } = this.#ports;
    if (discovery.known(node)?.status === "dead") return;
    this.opening.add(node);
    // A failed call needs no retry, because the subscription alone completes the tunnel.
    const confirmed = peers.call(node, methods.tunnel, {}, openTimeoutMs);
    await Promise.allSettled([confirmed, this.#untilConfigured(node)]);
    await this.open(this.#relaysTo(node));
    this.opening.delete(node);
    await opened(node);
  }

  /** Returns the node's relays if both ends are outbound-only, because they then need a common peer. */
  #relaysTo(node: NodeId): readonly NodeId[] {
    const relaysOf = (id: NodeId) => this.#ports.discovery.known(id)?.meta.relays;
    return (relaysOf(this.#ports.peers.self) && relaysOf(node))?.filter((id) => !relaysOf(id)) ?? [];
  }

  async #untilConfigured(node: NodeId): Promise<void> {
    const { clock, isConfigured } = this.#ports;
    const until = clock.now() + openTimeoutMs;
    while (!isConfigured(node) && clock.now() < until) await pause(clock, pollMs);
  }
}

export function holdersOf(endpoints: DeploymentEndpoints | undefined): readonly NodeId[] {
  const { replicas = [], unready = [], draining = [] } = endpoints ?? {};
  return [...replicas, ...unready, ...draining].map(({ node }) => node);
}
