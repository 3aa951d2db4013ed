/** Netlink requests for links of any kind (rtnetlink(7), if_link.h). */
import { closeSync, openSync } from "node:fs";
import { cString } from "../../../../linux/libc.ts";
import {
  attribute,
  netlinkFlag,
  netlinkType,
  uint32,
  type NetlinkSocket,
} from "../../../../linux/network/netlink.ts";

export const linkAttribute = {
  mac: 1,
  name: 3,
  mtu: 4,
  master: 10,
  info: 18,
  group: 27,
  namespace: 28,
  txQueues: 31,
  rxQueues: 32,
} as const;
/** Attributes nested in IFLA_LINKINFO. */
export const linkInfo = { kind: 1, data: 2 } as const;
export const linkIsUp = 1;

export interface LinkKind {
  readonly name: string;
  /** The link type, such as `veth`. */
  readonly kind: string;
  /** Type-specific attributes. */
  readonly data?: readonly Buffer[];
}

/** Creates a link. Throws if the name is in use. */
export function addLink(
  socket: NetlinkSocket,
  { name, kind, data = [] }: LinkKind,
  ...attributes: readonly Buffer[]
): void {
  const info = [attribute(linkInfo.kind, Buffer.from(kind)), attribute(linkInfo.data, ...data)];
  socket.change(
    `add link ${name}`,
    netlinkType.newLink,
    netlinkFlag.create | netlinkFlag.exclusive,
    linkHeader(),
    attribute(linkAttribute.name, cString(name)),
    ...attributes,
    attribute(linkAttribute.info, ...info),
  );
}

/** Brings a link up and applies `attributes`. */
export function setUp(
  socket: NetlinkSocket,
  link: number,
  name = String(link),
  ...attributes: readonly Buffer[]
): void {
  const header = linkHeader(link, linkIsUp);
  socket.change(`bring up link ${name}`, netlinkType.newLink, 0, header, ...attributes);
}

/**
 * Moves a link to another namespace. The link goes down and loses its addresses and routes, but keeps its
 * name, MAC address and peer.
 */
export function moveLink(socket: NetlinkSocket, link: number, path: string): void {
  const namespace = openSync(path, "r");
  try {
    const to = attribute(linkAttribute.namespace, uint32(namespace));
    socket.change(`move link ${link} to ${path}`, netlinkType.newLink, 0, linkHeader(link), to);
  } finally {
    closeSync(namespace);
  }
}

/** Deletes a link. Blocks for about 40 ms. */
export function deleteLink(socket: NetlinkSocket, link: number, name = String(link)): void {
  socket.change(`delete link ${name}`, netlinkType.deleteLink, 0, linkHeader(link));
}

/** Builds an ifinfomsg header. `link` is 0 if an attribute names the link. */
export function linkHeader(link = 0, flags = 0): Buffer {
  const header = Buffer.alloc(16);
  header.writeInt32LE(link, 4);
  header.writeUInt32LE(flags, 8);
  header.writeUInt32LE(flags, 12);
  return header;
}
