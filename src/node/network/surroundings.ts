/**
 * The network around this machine, as far as it concerns the fleet: networks that blocks have to keep out of, and a firewall. Nobody announces
 * a change of them, so they are looked at every few seconds.
 */
import { advise } from "../../model/advice-words.ts";
import type { Advised } from "../../model/advice.ts";
import {
  contains,
  formatIpv4Range,
  overlaps,
  parseIpv4,
  parseIpv4Range,
  type Ipv4Range,
} from "../../model/network/ipv4-range.ts";
import { toldNetworksMax, type MemberRecord } from "../../model/member.ts";
import type { Clock } from "../../ports/clock.ts";
import type { OtherBlocks, Overlay } from "../../ports/overlay.ts";
import type { MetaGossip } from "../fleet/meta-gossip.ts";
import type { OtherClaim } from "./block-claim.ts";
import { blockText, rangeOf, reservedRanges, usualRange, type BlockRoom } from "./blocks.ts";
import { hostOf } from "./peer-table.ts";

export interface SurroundingsPorts {
  readonly clock: Clock;
  readonly overlay: Pick<Overlay, "view" | "serviceNetwork">;
  /** IPv4 networks that the machine has a route to. */
  readonly networks: () => readonly Ipv4Range[];
  readonly gossip: Pick<MetaGossip, "surroundingsAre">;
  /** The machine has other networks. */
  readonly changed: () => void;
}

const periodMs = 5_000;
/** What is larger is a way out, such as the two halves of all addresses that a VPN takes. */
const networkSizeMax = 2 ** 24;

export class Surroundings {
  readonly #ports: SurroundingsPorts;
  readonly #range: Ipv4Range;
  /** The machine's, and that of the node's services where blocks do not keep out of it anyway. */
  #own: { readonly machine: readonly Ipv4Range[]; readonly services: readonly Ipv4Range[] } = {
    machine: [],
    services: [],
  };
  #told: readonly string[] = [];
  #hasFirewall = false;
  #cancel = (): void => {};

  /** `range` is where this node is told to take its block. */
  constructor(ports: SurroundingsPorts, range: Ipv4Range = usualRange) {
    this.#ports = ports;
    this.#range = range;
  }

  start(): void {
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + periodMs, () => this.start());
    // What cannot be seen now stays as it was seen last.
    this.#look().catch(() => {});
  }

  close(): void {
    this.#cancel();
  }

  /** Where this node's block may be. Machines' own addresses count too: a machine may not know its network. */
  room(members: readonly MemberRecord[]): BlockRoom {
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
   * Tells the fleet of the networks that are in the way of a block, or may come to be. One that was told stays so: a node that has moved
   * out of it must not come back when it has to move again.
   */
  tellOf(claims: readonly OtherClaim[]): void {
    const all = [...this.#own.machine, ...this.#own.services].toSorted((a, b) => b.size - a.size);
    const claimed = all.filter((network) => claims.some(({ block }) => overlaps(network, rangeOf(block))));
    const known = all.filter((network) => this.#told.includes(formatIpv4Range(network)));
    const near = all.filter((network) => overlaps(network, this.#range) || overlaps(network, usualRange));
    this.#told = [...new Set([...claimed, ...known, ...near].map(formatIpv4Range))]
      .slice(0, toldNetworksMax)
      .toSorted();
    this.#tell();
  }

  otherBlocks(claims: readonly OtherClaim[]): OtherBlocks {
    const [inTheWay = [], free = []] = [true, false].map((is) =>
      claims.filter(({ block }) => (this.#networkAt(rangeOf(block)) !== undefined) === is),
    );
    return {
      absent: free.filter(({ isPresent }) => !isPresent).map(({ block }) => blockText(block)),
      overlapping: inTheWay.map(({ block }) => blockText(block)),
    };
  }

  /** In words for people. `claims` has this node's too. */
  problems(
    members: readonly MemberRecord[],
    claims: readonly Pick<OtherClaim, "id" | "block">[],
  ): readonly Advised[] {
    const overlap = (range: Ipv4Range | undefined, whose: string, next: Advised): readonly Advised[] => {
      const network = range && this.#networkAt(range);
      if (range === undefined || network === undefined) return [];
      const what = `the addresses of ${whose}, ${formatIpv4Range(range)}, overlap its network ${formatIpv4Range(network)}`;
      return [advise`${what}, so replicas do not reach all of that; ${next}`];
    };
    return [
      ...claims.flatMap(({ id, block }) => {
        const name = members.find((member) => member.id === id)?.name ?? id;
        return overlap(
          rangeOf(block),
          `${name}'s replicas`,
          advise`${{ kind: "set-replica-range", nodeName: name }} on ${name} sets others`,
        );
      }),
      ...overlap(this.#services(), "its services", advise`${{ kind: "set-service-range" }} sets others`),
    ];
  }

  /** One that is larger than a whole range, as the way to all of 10.0.0.0/8 is, would leave no block: there the more exact route wins. */
  #counts(network: Ipv4Range): boolean {
    if (network.size > networkSizeMax) return false;
    return ![this.#range, usualRange].some((range) => network.size > range.size && contains(network, range));
  }

  #networkAt(range: Ipv4Range): Ipv4Range | undefined {
    return this.#own.machine.find((network) => overlaps(network, range));
  }

  #services(): Ipv4Range | undefined {
    return parseIpv4Range(this.#ports.overlay.serviceNetwork() ?? "");
  }

  async #look(): Promise<void> {
    const { overlay, networks, changed } = this.#ports;
    const services = this.#services();
    const isLeftOut = services === undefined || reservedRanges.some((range) => contains(range, services));
    const own = {
      machine: networks().filter((network) => this.#counts(network)),
      services: isLeftOut ? [] : [services],
    };
    if (!Bun.deepEquals(own, this.#own)) {
      this.#own = own;
      changed();
    }
    this.#hasFirewall = ((await overlay.view()).firewall ?? []).length > 0;
    this.#tell();
  }

  #tell(): void {
    this.#ports.gossip.surroundingsAre({
      ...(this.#hasFirewall ? { hasFirewall: true } : {}),
      ...(this.#told.length === 0 ? {} : { networks: this.#told }),
    });
  }
}
