/**
 * Conversion of services to nftables set elements. Each service has numbered backend slots, each with one
 * replica's address. Addresses are hexadecimal strings of their bytes, so eight digits mean IPv4.
 */
import type { OverlayPort, OverlayReplica } from "../../../../ports/overlay.ts";
import { addressHex, ipv4Bytes, ipv6Bytes } from "../../../../linux/network/addresses.ts";
import { portBytes, portKey } from "../nft-table.ts";
import type { ElementChange } from "./managed-elements.ts";
import { fabricSets, machineSets } from "./service-tables.ts";

interface AddressPair {
  readonly ipv4: string;
  readonly ipv6: string;
}

export type ElementsOf = (set: string) => ReadonlyMap<string, string>;

/** Returns the IPv4 and IPv6 address in hexadecimal, in the same order as the set names. */
export function hexPair({ ipv4, ipv6 }: AddressPair): readonly [string, string] {
  return [ipv4Bytes(ipv4).toString("hex"), ipv6Bytes(ipv6).toString("hex")];
}

/** Returns the replica addresses in a service's backend slots, in slot order. */
export function slotsIn(of: ElementsOf, service: string): readonly string[] {
  const version = service.length === 8 ? 0 : 1;
  const count = parseMark(of(fabricSets.count[version]).get(service) ?? "00000000");
  return Array.from({ length: count }, (_, slot) =>
    of(fabricSets.slot[version]).get(service + markOf(slot)),
  ).filter((replica) => replica !== undefined);
}

/**
 * Returns the element changes that put the replicas in `slots` into a service's backend slots.
 *
 * A backend slot that becomes unused is deleted only by the next change. The kernel first looks up the
 * replica count and then the slot, so a deletion between the two lookups would leave a packet without a
 * backend.
 */
export function replicaChanges(
  of: ElementsOf,
  service: AddressPair,
  slots: readonly (OverlayReplica & { readonly isOwn: boolean })[],
): readonly ElementChange[] {
  return hexPair(service).flatMap((address, index) => {
    const version = index === 0 ? 0 : 1;
    const set = fabricSets.slot[version];
    const replicas = slots.map((replica) => ({ ...replica, hex: hexPair(replica)[version] }));
    const unused: ElementChange[] = [];
    for (let slot = Math.max(slots.length, slotsIn(of, address).length); ; slot += 1) {
      const key = address + markOf(slot);
      if (!of(set).has(key)) break;
      unused.push({ set, key, value: undefined });
    }
    return [
      ...unused,
      ...replicas.map(({ hex }, slot) => ({ set, key: address + markOf(slot), value: hex })),
      ...replicas
        .filter(({ isOwn }) => isOwn)
        .map(({ hex }) => ({ set: fabricSets.self[version], key: hex + hex, value: "" })),
      {
        set: fabricSets.count[version],
        key: address,
        value: slots.length === 0 ? undefined : markOf(slots.length),
      },
    ];
  });
}

/**
 * Returns the element changes that send all of the host's traffic for a service to the replica `nearest`.
 * Without `nearest`, that traffic goes to any replica.
 */
export function nearestChanges(
  service: AddressPair,
  nearest: AddressPair | undefined,
): readonly ElementChange[] {
  return ([0, 1] as const).map((version) => ({
    set: fabricSets.nearest[version],
    key: hexPair(service)[version],
    value: nearest && hexPair(nearest)[version],
  }));
}

/** Returns the element changes that decide whether clients wait when the service has no replica. */
export function waitingChanges(service: AddressPair, clientsWait: boolean): readonly ElementChange[] {
  return ([0, 1] as const).map((version) => ({
    set: fabricSets.waiting[version],
    key: hexPair(service)[version],
    value: clientsWait ? "" : undefined,
  }));
}

/**
 * Returns deletions for the fabric table's elements that belong to no service. `slots` maps both addresses of
 * each service to its number of backend slots.
 */
export function strayElements(
  of: ElementsOf,
  slots: ReadonlyMap<string, number>,
  own: ReadonlySet<string>,
): readonly ElementChange[] {
  const strays: ElementChange[] = [];
  const sweep = (set: string, isWanted: (key: string) => boolean): void => {
    for (const key of of(set).keys()) if (!isWanted(key)) strays.push({ set, key, value: undefined });
  };
  for (const version of [0, 1] as const) {
    sweep(fabricSets.count[version], (key) => (slots.get(key) ?? 0) > 0);
    sweep(fabricSets.nearest[version], (key) => (slots.get(key) ?? 0) > 0);
    sweep(fabricSets.slot[version], (key) => parseMark(key.slice(-8)) < (slots.get(key.slice(0, -8)) ?? 0));
    sweep(fabricSets.waiting[version], (key) => slots.has(key));
    sweep(fabricSets.self[version], (key) => own.has(key.slice(0, key.length / 2)));
  }
  return strays;
}

/** Returns the elements that forward published ports to a service. */
export function portElements(
  service: AddressPair,
  ports: readonly OverlayPort[],
  addressOf: (alias: string) => string,
): readonly ElementChange[] {
  return ports.flatMap(
    ({ protocol, published, container, local, address: at, alias, isPrivate }): readonly ElementChange[] => {
      if (published === undefined) return [];
      if (at !== undefined) {
        const version = at.includes(":") ? 1 : 0;
        const value = hexPair(service)[version] + portBytes(container);
        const key = addressHex(at) + portBytes(published);
        return [{ set: machineSets.at[protocol][version], key, value }];
      }
      const key = portKey(protocol, published);
      return [
        ...hexPair(service).map((address, index) => ({
          set: (isPrivate === true ? machineSets.privatePort : machineSets.port)[index === 0 ? 0 : 1],
          key,
          value:
            alias && index === 0
              ? ipv4Bytes(addressOf(alias.id)).toString("hex") + portBytes(alias.port)
              : address + portBytes(container),
        })),
        ...(isPrivate === true ? [{ set: machineSets.private, key, value: "" }] : []),
        ...(local === true ? [{ set: machineSets.local, key, value: "" }] : []),
      ];
    },
  );
}

/** Marks are in host byte order, unlike all other values here. */
export function markOf(value: number): string {
  return value.toString(16).padStart(2, "0") + "000000";
}

export function parseMark(hex: string): number {
  return Number.parseInt(hex.slice(0, 2), 16);
}
