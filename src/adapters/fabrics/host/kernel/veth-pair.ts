/** Creation of veth pairs whose ends are in different network namespaces. */
import { closeSync, openSync } from "node:fs";
import { cString } from "../../../../linux/libc.ts";
import { addLink, linkAttribute, linkHeader } from "./links.ts";
import { attribute, uint32, type NetlinkSocket } from "../../../../linux/network/netlink.ts";

export interface VethPair {
  readonly name: string;
  readonly group: number;
  readonly mtuBytes: number;
  readonly peer: {
    readonly name: string;
    /** Path of the peer's namespace file. */
    readonly namespace: string;
  };
}

const dataPeer = 1;

/** Creates a veth pair. The end called `name` is created in the socket's namespace. */
export function addVethPair(socket: NetlinkSocket, { name, group, mtuBytes, peer }: VethPair): void {
  const namespace = openSync(peer.namespace, "r");
  const mtu = attribute(linkAttribute.mtu, uint32(mtuBytes));
  // By default, the kernel creates a queue for each CPU, then disables all but one and waits for an RCU grace period.
  const queues = [linkAttribute.txQueues, linkAttribute.rxQueues].map((type) => attribute(type, uint32(1)));
  try {
    const other = [
      linkHeader(),
      attribute(linkAttribute.name, cString(peer.name)),
      attribute(linkAttribute.mac, macAddress(`${name} replica`)),
      mtu,
      ...queues,
      attribute(linkAttribute.namespace, uint32(namespace)),
    ];
    addLink(
      socket,
      { name, kind: "veth", data: [attribute(dataPeer, ...other)] },
      attribute(linkAttribute.mac, macAddress(`${name} node`)),
      mtu,
      ...queues,
      attribute(linkAttribute.group, uint32(group)),
    );
  } finally {
    closeSync(namespace);
  }
}

/**
 * Derives a locally administered unicast MAC address (IEEE 802: the two lowest bits of the first byte).
 * systemd-udevd would replace a kernel-chosen address a moment later, when neighbours have already cached it.
 */
function macAddress(name: string): Buffer {
  const bytes = Buffer.from(new Bun.CryptoHasher("sha256").update(name).digest().subarray(0, 6));
  bytes.writeUInt8((bytes.readUInt8(0) & 0xfc) | 0x02, 0);
  return bytes;
}
