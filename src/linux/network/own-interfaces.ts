/** The addresses of a machine's interfaces, without the floating addresses that it holds at the moment. */
import { networkInterfaces } from "node:os";
import type { InterfaceAddress } from "../../model/network/floating-ip.ts";
import { NetlinkSocket } from "./netlink.ts";
import { openNetworkCalls, type NetworkCalls } from "./network-syscalls.ts";
import { isFloatingAddress, listAddresses, isSecondaryAddress, isTemporaryAddress } from "./routing.ts";
import { defaultRouteLinks } from "./route-tables.ts";

export interface OwnAddress extends InterfaceAddress {
  readonly isLoopback: boolean;
  readonly hasMac: boolean;
}

let calls: NetworkCalls | undefined;

/** Returns the addresses of the running interfaces, except interfaces whose name starts with `skipped`. */
export function ownAddresses(skipped?: string): readonly OwnAddress[] {
  const all = Object.entries(networkInterfaces())
    .filter(([label]) => skipped === undefined || !label.startsWith(skipped))
    .flatMap(([label, list = []]) =>
      list.map(({ address, cidr, internal, mac }) => ({
        // An IPv4 address can have a label such as `eth0:1`.
        link: label.replace(/:.*/, ""),
        address,
        prefixLength: Number(cidr?.split("/")[1] ?? fullLength(address)),
        isLoopback: internal,
        hasMac: /[^0:]/.test(mac),
      })),
    );
  const mayFloat = ({ address, prefixLength }: OwnAddress): boolean =>
    prefixLength === fullLength(address) && address !== "::1";
  if (!all.some(mayFloat)) return all;
  // List the fixed addresses, because a floating one may have expired since the first listing.
  const fixed = listed((message) => !isFloatingAddress(message));
  return all.filter((one) => !mayFloat(one) || fixed.has(one.address));
}

/** The usual names of the links that lead to a machine's own containers and virtual machines. */
const containerLinkPattern =
  /^(br-[0-9a-f]+$|docker|podman|cni|nerdctl|virbr|lx[cd]br|incusbr|vboxnet|vmnet|veth|flannel|cali|cilium|kube-|weave)/;

/**
 * Sorts addresses by how likely other machines are to reach them:
 * 1. The first address of each family on each ordinary link.
 * 2. The other addresses of these links. The kernel may select these as a source.
 * 3. Container bridges, by name, because their order changes at each boot.
 *
 * Peers send to the first address. The links therefore keep the kernel's order, so that
 * an upgrade never moves a fleet from a private network to a public one. Only if the first group has more than
 * `max` addresses, the links with a default route lead it.
 */
export function byReachability(addresses: readonly OwnAddress[], max: number): readonly OwnAddress[] {
  if (addresses.length < 2) return addresses;
  const uplinks = defaultRouteLinks();
  const secondary = listed(isSecondaryAddress);
  const isUplink = ({ link }: OwnAddress): boolean => uplinks.includes(link);
  const isBridge = (one: OwnAddress): boolean => !isUplink(one) && containerLinkPattern.test(one.link);
  const ordinary = addresses.filter((one) => !isBridge(one));
  const stable = ordinary.filter(({ address }) => !secondary.has(address));
  const families = Map.groupBy(stable, ({ link, address }) => `${link} ${fullLength(address)}`);
  const main = [...families.values()].flatMap((family) => family.slice(0, 1));
  const bridges = addresses
    .filter(isBridge)
    .toSorted((a, b) => Number(a.link > b.link) - Number(a.link < b.link));
  const leading = main.length > max ? main.filter(isUplink) : [];
  return [...new Set([...leading, ...main, ...stable, ...ordinary, ...bridges])];
}

/** Returns the addresses that other machines may reach and that rarely change, in the order of `byReachability`. */
export function stableAddresses(): readonly string[] {
  const [uplinks, lasting] = [defaultRouteLinks(), listed((message) => !isTemporaryAddress(message))];
  const own = ownAddresses("mstr")
    .filter(({ link }) => uplinks.includes(link) || !containerLinkPattern.test(link))
    .filter(({ address }) => lasting.has(address) && !/^(127\.|169\.254\.|::1$|fe80:)/.test(address));
  return byReachability(own, 0).map(({ address }) => address);
}

/** Returns the addresses of all links, including those without a carrier, such as an unused Docker bridge. */
export function localAddresses(): ReadonlySet<string> {
  return listed(() => true);
}

function listed(isWanted: (message: Buffer) => boolean): ReadonlySet<string> {
  const socket = new NetlinkSocket((calls ??= openNetworkCalls()));
  try {
    return new Set(listAddresses(socket, isWanted).map(({ address }) => address.replace(/\/\d+$/, "")));
  } finally {
    socket.close();
  }
}

/** Returns the addresses on Ethernet interfaces, apart from Muster's own links. */
export function ethernetAddresses(): readonly InterfaceAddress[] {
  return ownAddresses("mstr").filter(({ hasMac }) => hasMac);
}

export function fullLength(address: string): number {
  return address.includes(":") ? 128 : 32;
}
