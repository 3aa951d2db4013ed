/** Keeps the addresses and the metadata in this node's gossip record up to date. */
import type { MembershipInput } from "../../../core/membership/protocol.ts";
import type { MemberMeta } from "../../../model/fleet/member.ts";
import { relayedAddress } from "../../../model/fleet/relayed-address.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Address, PeerAddress, Transport } from "../../../ports/transport.ts";
import type { Turn } from "../../turn/turn.ts";

/**
 * Interval at which a node checks its own addresses, which change when a DHCP lease expires or a cable is
 * moved.
 */
const addressesPauseMs = 5_000;

export interface OwnRecordPorts {
  readonly transport: Pick<Transport, "addresses">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly turn: Turn;
  readonly feed: (input: MembershipInput) => void;
}

export class OwnRecord {
  readonly #ports: OwnRecordPorts;
  readonly #id: NodeId;
  readonly #isPartial: boolean;
  /** This node's metadata, without `relays`. */
  #meta: MemberMeta;
  #relays: readonly NodeId[] | undefined;
  #cancelWatch = (): void => {};

  constructor(
    ports: OwnRecordPorts,
    options: { readonly id: NodeId; readonly meta: MemberMeta; readonly viewSize?: number | undefined },
  ) {
    this.#isPartial = options.viewSize !== undefined;
    this.#ports = ports;
    this.#id = options.id;
    this.#meta = options.meta;
  }

  get isOutboundOnly(): boolean {
    return this.#relays !== undefined;
  }

  start(): void {
    this.#watchAddresses(this.#ports.transport.addresses());
  }

  close(): void {
    this.#cancelWatch();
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
      relayedAddress(at, this.#id, this.#isPartial ? id : undefined),
    );
    const addresses = relayed.length > 0 ? relayed : this.#ports.transport.addresses();
    this.#ports.feed({ kind: "update-addresses", addresses, meta: this.#gossipedMeta() });
    this.#ports.turn.enqueue(done);
  }

  #gossipedMeta(): MemberMeta {
    return { ...this.#meta, ...omitUndefined({ relays: this.#relays }) };
  }

  /**
   * Polls the local addresses and gossips changes. Other nodes use the old addresses until that gossip
   * arrives.
   */
  #watchAddresses(known: readonly Address[]): void {
    const { clock, transport, logger } = this.#ports;
    this.#cancelWatch = clock.at(clock.now() + addressesPauseMs, () => {
      const now = transport.addresses();
      const isCutOff = now.every((address) => /^(127\.|\[::1\])/.test(address));
      const hasMoved = !isCutOff && now.join() !== known.join();
      if (hasMoved) {
        logger.info("this node's addresses have changed", { from: known.join(", "), to: now.join(", ") });
        if (this.#relays === undefined) this.#ports.feed({ kind: "update-addresses", addresses: now });
      }
      this.#watchAddresses(hasMoved ? now : known);
    });
  }
}
