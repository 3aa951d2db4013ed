/**
 * Reachability check for the default gateways. If no peer responds and no gateway does either, this machine
 * itself is disconnected. The state comes from the kernel's neighbour table, which `probeGateways` refreshes
 * with ARP probes. IPv4 only. A gateway without a neighbour entry does not count as unresponsive.
 */
import type { NetworkCalls } from "../../../../linux/network/network-syscalls.ts";
import { attribute, netlinkFlag, NetlinkSocket, netlinkType } from "../../../../linux/network/netlink.ts";
import { tableText } from "../../../../linux/network/route-tables.ts";

/** Constants from rtnetlink(7) and neighbour.h. */
const stateProbe = 0x10;
const flagUse = 0x01;
const familyIpv4 = 2;
const toDestination = 1;

export interface Gateway {
  readonly link: string;
  /** The address in network byte order. */
  readonly address: Buffer;
}

/**
 * Parses the default gateways from /proc/net/route (proc_net(5)), which prints addresses in host byte order.
 */
function parseGateways(table: string): readonly Gateway[] {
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

/** Returns true if the gateway's entry in /proc/net/arp has no flags, which means that it did not reply. */
function isUnresponsive({ link, address }: Gateway, table: string): boolean {
  const fields = table
    .split("\n")
    .map((line) => line.trim().split(/\s+/))
    .find(([of, , , , , device]) => of === [...address].join(".") && device === link);
  return fields?.[2] === "0x0";
}

/** Makes the kernel probe all gateways. The result is available three seconds later. */
export function probeGateways(libc: NetworkCalls): void {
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
      // NUD_PROBE sends a unicast probe to the last known MAC address. If no MAC address is known, NTF_USE
      // triggers a broadcast, as sending a packet would.
      if (isUnresponsive(gateway, neighbours)) header.writeUInt8(flagUse, 10);
      else header.writeUInt16LE(stateProbe, 8);
      try {
        socket.change(
          `probe the gateway of ${link}`,
          netlinkType.newNeighbour,
          netlinkFlag.replace,
          header,
          attribute(toDestination, address),
        );
      } catch {
        // The gateway has no neighbour entry, so a missing reply would prove nothing.
      }
    }
  } finally {
    socket.close();
  }
}

/** Returns true if there are gateways and all of them are unresponsive. */
export function areGatewaysUnresponsive(): boolean {
  const gateways = parseGateways(tableText("route"));
  const neighbours = tableText("arp");
  return gateways.length > 0 && gateways.every((gateway) => isUnresponsive(gateway, neighbours));
}
