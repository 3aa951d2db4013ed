/**
 * The outbound-only members that this outbound-only node can dial, because they share a LAN. The addresses are
 * stored, so that the nodes find each other after a restart during an internet outage.
 */
import * as v from "valibot";
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Address, PeerAddress } from "../../../ports/transport.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { NatTransport } from "../../peers/nat-transport.ts";
import type { Peers } from "../../peers/peers.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { Membership } from "../membership/membership.ts";

const pauseMs = 1_000;
const timeoutMs = 5_000;
const recheckMs = 60_000;

export interface LanPeersPorts extends PersistedRecordPorts {
  readonly transport: Pick<NatTransport, "addresses" | "probeDirectly">;
  readonly peers: Pick<Peers, "self" | "call" | "handle">;
  readonly membership: Pick<Membership, "members" | "own">;
}

export class LanPeers {
  readonly #ports: LanPeersPorts;
  readonly #record: PersistedRecord<readonly PeerAddress[]>;
  readonly #peers = new Map<NodeId, PeerAddress>();
  /** The last exchange with each member. `state` has the member's boot ID and this node's addresses. */
  readonly #exchanges = new Map<NodeId, { readonly state: string; readonly at: Instant }>();
  #cancel = (): void => {};

  constructor(ports: LanPeersPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "lan-peers",
      schema: v.array(v.object({ id: v.string(), addresses: v.array(v.string()) })),
      subject: "addresses of the members on this node's LAN",
    });
    ports.peers.handle(methods.localAddresses, async (id, { addresses }) => {
      void this.#verify(id, addresses);
      return { addresses: [...ports.transport.addresses()] };
    });
  }

  async load(): Promise<void> {
    for (const peer of (await this.#record.read()) ?? []) this.#peers.set(peer.id, peer);
  }

  get(id: NodeId): PeerAddress | undefined {
    return this.#peers.get(id);
  }

  /** Exchanges addresses with at most one member per second, while this node is outbound-only. */
  search(): void {
    const { clock, membership } = this.#ports;
    this.#cancel();
    if (!membership.own.isOutboundOnly) return;
    this.#cancel = clock.at(clock.now() + pauseMs, () => this.search());
    void this.#exchangeWithNext();
  }

  forget(id: NodeId): void {
    this.#exchanges.delete(id);
    if (this.#peers.delete(id)) this.#save();
  }

  close(): void {
    this.#cancel();
    this.#record.close();
  }

  async #exchangeWithNext(): Promise<void> {
    const { clock, membership, peers, transport } = this.#ports;
    const addresses = transport.addresses();
    const [next] = membership
      .members()
      .filter(({ id, status }) => id !== peers.self && (status === "alive" || this.#peers.has(id)))
      .filter(({ meta }) => meta.relays !== undefined)
      .map(({ id, meta }) => {
        const [state, last] = [[meta.life, ...addresses].join(), this.#exchanges.get(id)];
        return { id, state, dueAt: last?.state === state ? last.at + recheckMs : 0 };
      })
      .sort((a, b) => a.dueAt - b.dueAt);
    if (next === undefined || next.dueAt > clock.now()) return;
    const { id, state } = next;
    this.#exchanges.set(id, { state, at: clock.now() });
    const response = await peers.call(id, methods.localAddresses, { addresses }, timeoutMs).catch(() => {});
    if (response === undefined) this.#exchanges.set(id, { state, at: clock.now() - recheckMs + timeoutMs });
    else await this.#verify(id, response.addresses);
  }

  /** Keeps the addresses if the member itself responds there. Different homes often use the same subnet. */
  async #verify(id: NodeId, offered: readonly Address[]): Promise<void> {
    const { transport } = this.#ports;
    const own = transport.addresses();
    const addresses = offered.filter((address) => !own.includes(address));
    const outcome = addresses.length > 0 && (await transport.probeDirectly({ id, addresses }, timeoutMs));
    if (outcome !== "answered") return;
    this.#peers.set(id, { id, addresses });
    this.#save();
  }

  #save(): void {
    this.#record.saveInBackground(() => [...this.#peers.values()]);
  }
}
