/**
 * Whether the machine's way out answers. A machine that hears nobody any more may be the one that is cut off: then its gateway is silent, too.
 * The kernel knows by its table of neighbours, and asks when it is told to. Of IPv4 alone; a gateway that nobody has talked to is not judged.
 */
import type { NetworkCalls } from "./network-calls.ts";
import { attribute, netlinkFlag, NetlinkSocket, netlinkType } from "./netlink.ts";
import { tableText } from "./uplink.ts";

/** rtnetlink(7), neighbour.h. */
const stateProbe = 0x10;
const flagUse = 0x01;
const familyIpv4 = 2;
const toDestination = 1;

export interface Gateway {
  readonly link: string;
  /** In the kernel's order of bytes. */
  readonly address: Buffer;
}

/** Of /proc/net/route (proc_net(5)): numbers are as they lie in memory. */
export function parseGateways(table: string): readonly Gateway[] {
  return table
    .split("\n")
    .slice(1)
    .map((line) => line.split("\t"))
    .filter(([, destination, gateway, , , , , mask]) => {
      const isDefault = destination === "00000000" && mask === "00000000";
      return isDefault && gateway !== undefined && gateway !== "00000000";
    })
    .map(([link = "", , gateway = ""]) => ({ link, address: Buffer.from(gateway, "hex").reverse() }));
}

/** Of /proc/net/arp: a neighbour that did not answer has no flags. */
export function isSilent({ link, address }: Gateway, table: string): boolean {
  const fields = table
    .split("\n")
    .map((line) => line.trim().split(/\s+/))
    .find(([of, , , , , device]) => of === [...address].join(".") && device === link);
  return fields?.[2] === "0x0";
}

/** Has the kernel ask all of them; what comes of it is known three seconds later. */
export function askGateways(libc: NetworkCalls): void {
  const socket = new NetlinkSocket(libc);
  try {
    const neighbours = tableText("arp");
    for (const gateway of parseGateways(tableText("route"))) {
      const { link, address } = gateway;
      const { index } = socket.link(link) ?? {};
      if (index === undefined) continue;
      const header = Buffer.alloc(12);
      header.writeUInt8(familyIpv4, 0);
      header.writeInt32LE(index, 4);
      // A probe goes to the device that answered last. Without one the kernel has to ask all, as it does before a packet.
      if (isSilent(gateway, neighbours)) header.writeUInt8(flagUse, 10);
      else header.writeUInt16LE(stateProbe, 8);
      try {
        socket.change(
          `ask ${link}'s gateway`,
          netlinkType.newNeighbour,
          netlinkFlag.replace,
          header,
          attribute(toDestination, address),
        );
      } catch {
        // Nobody has talked to it: there is nothing to compare its silence with.
      }
    }
  } finally {
    socket.close();
  }
}

/** All that are known are silent. */
export function areGatewaysSilent(): boolean {
  const gateways = parseGateways(tableText("route"));
  const neighbours = tableText("arp");
  return gateways.length > 0 && gateways.every((gateway) => isSilent(gateway, neighbours));
}
