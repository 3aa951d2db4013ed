/** The addresses of a machine's interfaces, without the floating addresses that it holds at the moment. */
import { networkInterfaces } from "node:os";
import type { InterfaceAddress } from "../../model/network/floating-ip.ts";
import { NetlinkSocket } from "./netlink.ts";
import { openNetworkCalls, type NetworkCalls } from "./network-syscalls.ts";
import { isFloatingAddress, listAddresses } from "./routing.ts";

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
  const socket = new NetlinkSocket((calls ??= openNetworkCalls()));
  try {
    // List the fixed addresses, because a floating one may have expired since the first listing.
    const fixed = listAddresses(socket, (message) => !isFloatingAddress(message)).map((one) => one.address);
    return all.filter((one) => !mayFloat(one) || fixed.includes(`${one.address}/${one.prefixLength}`));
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
