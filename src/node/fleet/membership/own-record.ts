/** Keeps the addresses and the metadata in this node's gossip record up to date. */
import * as v from "valibot";
import type { MembershipInput } from "../../../core/membership/protocol.ts";
import type { MemberMeta, MemberRecord } from "../../../model/fleet/member.ts";
import { relayedAddress } from "../../../model/fleet/relayed-address.ts";
import { machineHosts } from "../../../model/fleet/websocket-address.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Address, PeerAddress, Transport } from "../../../ports/transport.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { Turn } from "../../turn/turn.ts";

/** The interval for polling the addresses, which change when a DHCP lease expires or a cable is moved. */
const addressesPauseMs = 5_000;
/** Keeps the record within a datagram. */
const otherAddressesMax = 8;
const schema = v.array(v.string());

export interface OwnRecordPorts extends PersistedRecordPorts {
  readonly transport: Pick<Transport, "addresses">;
  /** Returns the machine's IP addresses that may be gossiped, or undefined while the fleet's protocol is unknown. */
  readonly machineAddresses: () => readonly string[] | undefined;
  readonly turn: Turn;
  readonly feed: (input: MembershipInput) => void;
}

type Options = Pick<MemberRecord, "id" | "addresses" | "meta"> & { readonly viewSize?: number | undefined };

export class OwnRecord {
  readonly #ports: OwnRecordPorts;
  readonly #options: Options;
  /** This node's metadata, without `relays` and `otherAddresses`. */
  #meta: MemberMeta;
  #relays: readonly NodeId[] | undefined;
  #advertised: readonly Address[];
  #machineAddresses: readonly string[] = [];
  readonly #record: PersistedRecord<readonly string[]>;
  #cancelWatch = (): void => {};

  constructor(ports: OwnRecordPorts, options: Options) {
    this.#ports = ports;
    this.#options = options;
    this.#meta = options.meta;
    this.#advertised = options.addresses;
    this.#record = new PersistedRecord(ports, { key: "own-addresses", schema, subject: "own addresses" });
  }

  get isOutboundOnly(): boolean {
    return this.#relays !== undefined;
  }

  /** Call this before the first `updateMeta`, or a restart would open the machine's other addresses to replicas. */
  async load(): Promise<void> {
    this.#machineAddresses = (await this.#record.read()) ?? [];
  }

  start(): void {
    this.#advertised = this.#ports.transport.addresses();
    this.#watchAddresses();
  }

  close(): void {
    this.#cancelWatch();
    this.#record.close();
  }

  /** Calls `done` once this node's own gossip record has the new metadata. */
  updateMeta(meta: MemberMeta, done: () => void): void {
    this.#meta = meta;
    this.#ports.feed({ kind: "update-meta", meta: this.#gossipedMeta() });
    this.#ports.turn.enqueue(done);
  }

  /** Gossips this node as outbound-only, or as reachable if `relays` is undefined. Then calls `done`. */
  setRelays(relays: readonly PeerAddress[] | undefined, done: () => void): void {
    this.#relays = relays?.map(({ id }) => id);
    const relayed = (relays ?? []).map(({ id, addresses: [at = ""] }) =>
      relayedAddress(at, this.#options.id, this.#options.viewSize === undefined ? undefined : id),
    );
    const addresses = relayed.length > 0 ? relayed : this.#ports.transport.addresses();
    this.#ports.feed({ kind: "update-addresses", addresses, meta: this.#gossipedMeta() });
    this.#ports.turn.enqueue(done);
  }

  #gossipedMeta(): MemberMeta {
    const hosts = this.isOutboundOnly ? [] : machineHosts(this.#advertised);
    const others = this.#machineAddresses.filter((address) => !hosts.includes(address));
    const otherAddresses = others.length === 0 ? undefined : others.slice(0, otherAddressesMax);
    return { ...this.#meta, ...omitUndefined({ relays: this.#relays, otherAddresses }) };
  }

  /** Polls the local addresses and gossips changes. Other nodes keep the old ones until then. */
  #watchAddresses(): void {
    const { clock, transport, logger, feed } = this.#ports;
    this.#cancelWatch = clock.at(clock.now() + addressesPauseMs, () => {
      const [now, known, before] = [transport.addresses(), this.#advertised, this.#gossipedMeta()];
      const isCutOff = now.every((address) => /^(127\.|\[::1\])/.test(address));
      const hasMoved = !isCutOff && now.join() !== known.join();
      if (hasMoved) {
        logger.info("this node's addresses have changed", { from: known.join(", "), to: now.join(", ") });
        this.#advertised = now;
      }
      const own = this.#ports.machineAddresses() ?? this.#machineAddresses;
      if (own.join() !== this.#machineAddresses.join()) this.#record.saveInBackground(() => own);
      this.#machineAddresses = own;
      const meta = this.#gossipedMeta();
      if (hasMoved && !this.isOutboundOnly) feed({ kind: "update-addresses", addresses: now, meta });
      else if (!Bun.deepEquals(meta, before)) feed({ kind: "update-meta", meta });
      this.#watchAddresses();
    });
  }
}
