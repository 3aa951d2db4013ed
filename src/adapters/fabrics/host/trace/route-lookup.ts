/** Route and link lookups in the network namespace of a netlink socket. */
import { cString } from "../../../../linux/libc.ts";
import { linkAttribute, linkHeader, linkIsUp } from "../kernel/links.ts";
import {
  attribute,
  findAttribute,
  netlinkType,
  type NetlinkSocket,
} from "../../../../linux/network/netlink.ts";
import { findRoute } from "../../../../linux/network/routing.ts";

const headerBytes = 16;

/** Returns the name of the outgoing interface for an address, or undefined if there is no route. */
export function linkTowards(socket: NetlinkSocket, address: Buffer): string | undefined {
  const index = findRoute(socket, address)?.link;
  if (index === undefined) return undefined;
  const link = socket.query("look up a link", netlinkType.getLink, linkHeader(index));
  const name = link === undefined ? undefined : findAttribute(link, headerBytes + 16, linkAttribute.name);
  return name?.toString("latin1").replace(/\0$/, "");
}

/** Returns undefined if the link does not exist. */
export function isLinkUp(socket: NetlinkSocket, name: string): boolean | undefined {
  const reply = socket.query(
    `find link ${name}`,
    netlinkType.getLink,
    linkHeader(),
    attribute(linkAttribute.name, cString(name)),
  );
  return reply === undefined ? undefined : (reply.readUInt32LE(headerBytes + 8) & linkIsUp) !== 0;
}
