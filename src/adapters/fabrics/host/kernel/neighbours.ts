/**
 * Permanent neighbour and FDB entries, which associate a MAC address with an IP address on a link
 * (rtnetlink(7)).
 */
import { addressBytes, addressText } from "../../../../linux/network/addresses.ts";
import {
  attribute,
  findAttribute,
  netlinkFlag,
  netlinkType,
  type NetlinkSocket,
} from "../../../../linux/network/netlink.ts";
import { familyOf, ignoringGone } from "../../../../linux/network/routing.ts";

const headerBytes = 16;
const neighbourHeaderBytes = 12;
const familyBridge = 7;
const incomplete = 0x01;
const failed = 0x20;
const permanent = 0x80;
/** NTF_SELF: the device's own FDB, as opposed to the FDB of its bridge. */
const ofDevice = 2;

export interface Neighbour {
  /**
   * A `neighbour` entry resolves `address` to `mac`. A `forwarding` (FDB) entry makes a VXLAN device send
   * frames for `mac` to `address`.
   */
  readonly kind: "neighbour" | "forwarding";
  /** Index of the interface. */
  readonly link: number;
  readonly address: string;
  /** MAC address in hexadecimal. */
  readonly mac: string;
}

export function replaceNeighbour(socket: NetlinkSocket, neighbour: Neighbour): void {
  const flags = netlinkFlag.create | netlinkFlag.replace;
  socket.change(`add ${textOf(neighbour)}`, netlinkType.newNeighbour, flags, ...messageOf(neighbour));
}

/** Deletes an entry if it exists. */
export function deleteNeighbour(socket: NetlinkSocket, neighbour: Neighbour): void {
  ignoringGone(() =>
    socket.change(`delete ${textOf(neighbour)}`, netlinkType.deleteNeighbour, 0, ...messageOf(neighbour)),
  );
}

/** Returns an entry's state. An `incomplete` entry has queued packets. A failed entry counts as absent. */
export function neighbourState(
  socket: NetlinkSocket,
  { link, address }: Pick<Neighbour, "link" | "address">,
): "resolved" | "incomplete" | "absent" {
  const bytes = addressBytes(address);
  const request = [headerOf(familyOf(bytes), link), attribute(1, bytes)];
  const reply = socket.query(`find neighbour entry ${address}`, netlinkType.getNeighbour, ...request);
  const state = reply?.readUInt16LE(headerBytes + 8) ?? 0;
  if (state === incomplete) return "incomplete";
  return state === 0 || state === failed ? "absent" : "resolved";
}

/** Returns the permanent neighbour entries of all links, and the FDB entries of `links`. */
export function listNeighbours(socket: NetlinkSocket, links: readonly number[]): readonly Neighbour[] {
  const headers = [headerOf(0, 0), ...links.map((link) => headerOf(familyBridge, link))];
  const messages = headers.flatMap((header) =>
    socket.list("list neighbours", netlinkType.getNeighbour, header),
  );
  return messages.flatMap((message) => {
    const kind = message.readUInt8(headerBytes) === familyBridge ? "forwarding" : "neighbour";
    if (kind === "neighbour" && (message.readUInt16LE(headerBytes + 8) & permanent) === 0) return [];
    const [address, mac] = [1, 2].map((type) =>
      findAttribute(message, headerBytes + neighbourHeaderBytes, type),
    );
    if (address === undefined || mac === undefined) return [];
    const link = message.readInt32LE(headerBytes + 4);
    return { kind, link, address: addressText(address), mac: mac.toString("hex") };
  });
}

function textOf({ kind, address }: Neighbour): string {
  return `${kind} entry ${address}`;
}

function messageOf({ kind, link, address, mac }: Neighbour): readonly Buffer[] {
  const bytes = addressBytes(address);
  const header = headerOf(kind === "forwarding" ? familyBridge : familyOf(bytes), link);
  header.writeUInt16LE(permanent, 8);
  header.writeUInt8(kind === "forwarding" ? ofDevice : 0, 10);
  return [header, attribute(1, bytes), attribute(2, Buffer.from(mac, "hex"))];
}

function headerOf(family: number, link: number): Buffer {
  const header = Buffer.alloc(neighbourHeaderBytes);
  header.writeUInt8(family, 0);
  header.writeInt32LE(link, 4);
  return header;
}
