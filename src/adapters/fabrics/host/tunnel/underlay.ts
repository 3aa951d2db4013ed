/** How the machine reaches another one: by which link, and how large a packet may be. */
import { linkHeader } from "../kernel/links.ts";
import { findAttribute, netlinkType, type NetlinkSocket } from "../kernel/netlink.ts";
import { findRoute } from "../kernel/routing.ts";

const headerBytes = 16;

/** What each packet of the tunnel adds: an IPv4 or IPv6 header, UDP, VXLAN, and the Ethernet header inside. */
export const overheadBytes = { 4: 20 + 8 + 8 + 14, 6: 40 + 8 + 8 + 14 } as const;

/** What WireGuard adds to each packet: an IPv4 or IPv6 header, UDP, and 32 bytes of its own. */
export const securedBytes = { 4: 20 + 8 + 32, 6: 40 + 8 + 32 } as const;

export interface UnderlayPath {
  /** The address is the machine's own. */
  readonly isLocal: boolean;
  /** Of the link that packets take, or less where the kernel has learned of a smaller one on the way. */
  readonly mtuBytes: number;
  /** The address from which the machine sends there, in hexadecimal digits. */
  readonly source: string | undefined;
}

/** Undefined when there is no way. `machine` is a socket in its namespace, `address` in hexadecimal digits. */
export function pathTo(machine: NetlinkSocket, address: string): UnderlayPath | undefined {
  const way = findRoute(machine, Buffer.from(address, "hex"));
  const link = way && machine.ask("ask for a link", netlinkType.getLink, linkHeader(way.link));
  const ofLink = link && findAttribute(link, headerBytes + 16, 4)?.readUInt32LE(0);
  if (way === undefined || ofLink === undefined) return undefined;
  const { isLocal, mtuBytes = ofLink, source } = way;
  return { isLocal, mtuBytes: Math.min(ofLink, mtuBytes), source: source?.toString("hex") };
}
