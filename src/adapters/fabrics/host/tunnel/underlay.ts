/** The underlay path from this machine to another: source address and MTU. */
import { linkHeader } from "../kernel/links.ts";
import { findAttribute, netlinkType, type NetlinkSocket } from "../../../../linux/network/netlink.ts";
import { findRoute } from "../../../../linux/network/routing.ts";

const headerBytes = 16;

/** VXLAN overhead per packet: the outer IPv4 or IPv6 header, UDP, VXLAN and the inner Ethernet header. */
export const overheadBytes = { 4: 20 + 8 + 8 + 14, 6: 40 + 8 + 8 + 14 } as const;

/** WireGuard overhead per packet: the IPv4 or IPv6 header, UDP and 32 bytes for WireGuard. */
export const securedBytes = { 4: 20 + 8 + 32, 6: 40 + 8 + 32 } as const;

/** The MTU that is left inside the tunnel on a link of 1280 bytes, with the largest overhead. */
export const fragmentBytes = 1_280 - overheadBytes[6] - securedBytes[6];

export interface UnderlayPath {
  /** True if the address belongs to this machine. */
  readonly isLocal: boolean;
  /** The outgoing link's MTU, or the path MTU if the kernel has learned a smaller one. */
  readonly mtuBytes: number;
  /** The source address for this path, in hexadecimal. */
  readonly source: string | undefined;
}

/**
 * Returns the path to a hexadecimal `address`, or undefined if there is no route. `machine` is a socket in
 * the host namespace.
 */
export function pathTo(machine: NetlinkSocket, address: string): UnderlayPath | undefined {
  const route = findRoute(machine, Buffer.from(address, "hex"));
  const link = route && machine.query("look up a link", netlinkType.getLink, linkHeader(route.link));
  const ofLink = link && findAttribute(link, headerBytes + 16, 4)?.readUInt32LE(0);
  if (route === undefined || ofLink === undefined) return undefined;
  const { isLocal, mtuBytes = ofLink, source } = route;
  return { isLocal, mtuBytes: Math.min(ofLink, mtuBytes), source: source?.toString("hex") };
}
