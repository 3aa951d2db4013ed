/**
 * Monitors the parts of the host network that affect the fleet: networks that address blocks must avoid, and
 * firewalls. Both are polled every few seconds, because there is no change notification.
 */
import { advise } from "../../../model/problems/advice-text.ts";
import type { Advised } from "../../../model/problems/advice.ts";
import {
  contains,
  formatIpv4Range,
  overlaps,
  parseIpv4,
  parseIpv4Range,
  type Ipv4Range,
} from "../../../model/network/ipv4-range.ts";
import { gossipedNetworksMax, type MemberRecord } from "../../../model/fleet/member.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { OtherBlocks, Overlay } from "../../../ports/overlay.ts";
import type { MetaGossip } from "../../fleet/membership/meta-gossip.ts";
import type { OtherClaim } from "./block-claim.ts";
import {
  formatBlock,
  rangeOf,
  reservedRanges,
  defaultRange,
  type BlockConstraints,
} from "./address-blocks.ts";
import { hostOf } from "../peers/peer-table.ts";

export interface HostNetworkMonitorPorts {
  readonly clock: Clock;
  readonly overlay: Pick<Overlay, "view" | "serviceNetwork">;
  /** Returns the IPv4 networks that the host has a route to. */
  readonly networks: () => readonly Ipv4Range[];
  readonly gossip: Pick<MetaGossip, "setSurroundings">;
  /** Called when the host's networks have changed. */
  readonly changed: () => void;
}

const pollIntervalMs = 5_000;
/** Larger routes are treated as default routes, such as the two /1 routes that a VPN installs. */
const networkSizeMax = 2 ** 24;

export class HostNetworkMonitor {
  readonly #ports: HostNetworkMonitorPorts;
  readonly #range: Ipv4Range;
  /** The host's networks, and this node's service network unless it is in a reserved range. */
  #own: { readonly machine: readonly Ipv4Range[]; readonly services: readonly Ipv4Range[] } = {
    machine: [],
    services: [],
  };
  #gossiped: readonly string[] = [];
  #hasFirewall = false;
  #cancel = (): void => {};

  /** `range` is the configured range for this node's block. */
  constructor(ports: HostNetworkMonitorPorts, range: Ipv4Range = defaultRange) {
    this.#ports = ports;
    this.#range = range;
  }

  start(): void {
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + pollIntervalMs, () => this.start());
    // If the poll fails, the previous result stays in effect.
    this.#poll().catch(() => {});
  }

  close(): void {
    this.#cancel();
  }

  /**
   * Returns the constraints on this node's block. The block must avoid the host networks that other nodes
   * gossip. It must also avoid each node's own addresses, in case a node does not gossip the network that it
   * is in.
   */
  blockConstraints(members: readonly MemberRecord[]): BlockConstraints {
    const theirs = members
      .filter(({ status }) => status !== "left")
      .flatMap(({ addresses, meta }): readonly Ipv4Range[] => [
        ...(meta.networks ?? []).flatMap((network) => parseIpv4Range(network) ?? []),
        ...addresses
          .flatMap((address) => parseIpv4(hostOf(address)) ?? [])
          .map((base) => ({ base, size: 1 })),
      ]);
    const range = this.#range;
    const all = [...this.#own.machine, ...this.#own.services, ...theirs];
    return { range, avoided: all.filter((network) => overlaps(network, range) && this.#counts(network)) };
  }

  /**
   * Gossips the host networks that overlap a claimed block or a range from which blocks are chosen. A network
   * is still gossiped after the overlap has ended, so that a node that gave up an overlapping block does not
   * choose that block again.
   */
  gossipOverlaps(claims: readonly OtherClaim[]): void {
    const all = [...this.#own.machine, ...this.#own.services].toSorted((a, b) => b.size - a.size);
    const claimed = all.filter((network) => claims.some(({ block }) => overlaps(network, rangeOf(block))));
    const known = all.filter((network) => this.#gossiped.includes(formatIpv4Range(network)));
    const near = all.filter((network) => overlaps(network, this.#range) || overlaps(network, defaultRange));
    this.#gossiped = [...new Set([...claimed, ...known, ...near].map(formatIpv4Range))]
      .slice(0, gossipedNetworksMax)
      .toSorted();
    this.#gossip();
  }

  otherBlocks(claims: readonly OtherClaim[]): OtherBlocks {
    const [overlapping = [], free = []] = [true, false].map((is) =>
      claims.filter(({ block }) => (this.#networkAt(rangeOf(block)) !== undefined) === is),
    );
    return {
      absent: free.filter(({ isPresent }) => !isPresent).map(({ block }) => formatBlock(block)),
      overlapping: overlapping.map(({ block }) => formatBlock(block)),
    };
  }

  /** Returns user-facing warnings about overlapping addresses. `claims` includes this node's claim. */
  problems(
    members: readonly MemberRecord[],
    claims: readonly Pick<OtherClaim, "id" | "block">[],
  ): readonly Advised[] {
    const overlap = (range: Ipv4Range | undefined, whose: string, next: Advised): readonly Advised[] => {
      const network = range && this.#networkAt(range);
      if (range === undefined || network === undefined) return [];
      const what = `the addresses of ${whose}, ${formatIpv4Range(range)}, overlap its network ${formatIpv4Range(network)}`;
      return [advise`${what}, so replicas cannot reach part of that network; ${next}`];
    };
    return [
      ...claims.flatMap(({ id, block }) => {
        const name = members.find((member) => member.id === id)?.name ?? id;
        return overlap(
          rangeOf(block),
          `${name}'s replicas`,
          advise`run ${{ kind: "set-replica-range", nodeName: name }} on ${name} to choose another range`,
        );
      }),
      ...overlap(
        this.#services(),
        "its services",
        advise`run ${{ kind: "set-service-range" }} to choose another range`,
      ),
    ];
  }

  /**
   * Returns whether blocks must avoid the network. A network that contains a whole range of blocks, such as
   * 10.0.0.0/8, is ignored, because avoiding it would leave no block. The route to a block is more specific,
   * and takes precedence.
   */
  #counts(network: Ipv4Range): boolean {
    if (network.size > networkSizeMax) return false;
    return ![this.#range, defaultRange].some(
      (range) => network.size > range.size && contains(network, range),
    );
  }

  #networkAt(range: Ipv4Range): Ipv4Range | undefined {
    return this.#own.machine.find((network) => overlaps(network, range));
  }

  #services(): Ipv4Range | undefined {
    return parseIpv4Range(this.#ports.overlay.serviceNetwork() ?? "");
  }

  async #poll(): Promise<void> {
    const { overlay, networks, changed } = this.#ports;
    const services = this.#services();
    const isSkipped = services === undefined || reservedRanges.some((range) => contains(range, services));
    const own = {
      machine: networks().filter((network) => this.#counts(network)),
      services: isSkipped ? [] : [services],
    };
    if (!Bun.deepEquals(own, this.#own)) {
      this.#own = own;
      changed();
    }
    this.#hasFirewall = ((await overlay.view()).firewall ?? []).length > 0;
    this.#gossip();
  }

  #gossip(): void {
    this.#ports.gossip.setSurroundings({
      ...(this.#hasFirewall ? { hasFirewall: true } : {}),
      ...(this.#gossiped.length === 0 ? {} : { networks: this.#gossiped }),
    });
  }
}
