/**
 * A node's VXLAN devices. The devices are in the fabric namespace and their UDP sockets are in the host
 * namespace, so outer packets use the host's routes and inner packets bypass the host firewall. The devices
 * that run inside WireGuard or inside another VXLAN device have their sockets in the fabric.
 *
 * MAC learning is off: the agent installs all FDB entries from the fleet's membership, and a learned entry
 * would hide a missing one.
 */
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { cString, SystemCallError } from "../../../../linux/libc.ts";
import { defined } from "../../../../model/assert.ts";
import {
  addLink,
  deleteLink,
  linkAttribute,
  linkHeader,
  linkInfo,
  linkIsUp,
  setUp,
} from "../kernel/links.ts";
import {
  attribute,
  findAttribute,
  netlinkType,
  netUint16,
  uint32,
  type NetlinkSocket,
} from "../../../../linux/network/netlink.ts";
import { tunnelLinks, type TunnelLink } from "./kernel-entry.ts";

const headerBytes = 16;
const attributesFrom = headerBytes + 16;
/** The fragmenting device takes a packet of any size, so that no sender depends on path MTU discovery. */
const fragmentingMtuBytes = 65_000;

/** IFLA_VXLAN attributes (if_link.h). */
const vxlan = {
  network: 1,
  learning: 7,
  port: 15,
  local6: 17,
  sendWithoutSum6: 19,
  takeWithoutSum6: 20,
  groupPolicy: 23,
} as const;

export interface VxlanConfig {
  /** MAC address in hexadecimal. Set explicitly, because systemd-udevd replaces a kernel-chosen address. */
  readonly mac: string;
  /** The 24-bit VXLAN network identifier (VNI). */
  readonly network: number;
  readonly port: number;
  readonly mtuBytes: number;
  /** True if a WireGuard device is available. */
  readonly isSecured: boolean;
}

export interface TunnelDevicesPorts {
  /** Routing sockets in the host and the fabric namespace. */
  readonly machine: NetlinkSocket;
  readonly fabric: NetlinkSocket;
  /** Path of the fabric's namespace file. */
  readonly namespace: string;
}

interface Found {
  readonly index: number;
  readonly isUp: boolean;
  readonly mtuBytes: number;
  readonly isOfShape: boolean;
}

export class TunnelDevices {
  readonly #ports: TunnelDevicesPorts;

  constructor(ports: TunnelDevicesPorts) {
    this.#ports = ports;
  }

  /**
   * Creates or corrects the devices, and returns what changed for each. Throws errors that a user can act on.
   */
  ensure(
    config: VxlanConfig,
  ): readonly { readonly link: TunnelLink; readonly index: number; readonly change: string | undefined }[] {
    const names = Object.values(tunnelLinks).filter(
      (name) => name !== tunnelLinks.secured || config.isSecured,
    );
    return names.map((name) => {
      const mtuBytes = name === tunnelLinks.fragmenting ? fragmentingMtuBytes : config.mtuBytes;
      const change = this.#ensure(name, { ...config, mtuBytes });
      return { link: name, index: defined(this.#find(name, config), "the link just made").index, change };
    });
  }

  /** Returns undefined if the devices do not exist yet. */
  mtuBytes(): number | undefined {
    return this.#ports.fabric.link(tunnelLinks[6])?.mtuBytes;
  }

  remove(names: readonly TunnelLink[] = Object.values(tunnelLinks)): void {
    for (const name of names) {
      const found = this.#ports.fabric.link(name);
      if (found !== undefined) deleteLink(this.#ports.fabric, found.index, name);
    }
  }

  #ensure(name: TunnelLink, config: VxlanConfig): string | undefined {
    const found = this.#find(name, config);
    if (found?.isOfShape === true) {
      const isSized = found.mtuBytes === config.mtuBytes;
      if (!isSized || !found.isUp) this.#bringUp(name, found.index, config);
      if (!found.isUp) return `link ${name} was down`;
      return isSized ? undefined : `link ${name} had MTU ${found.mtuBytes}`;
    }
    if (found !== undefined) deleteLink(this.#ports.fabric, found.index, name);
    this.#add(name, config);
    this.#bringUp(name, defined(this.#find(name, config), "the link just made").index, config);
    return found === undefined ? `link ${name} was gone` : `link ${name} had different settings`;
  }

  #add(name: TunnelLink, config: VxlanConfig): void {
    const isV6 = name === tunnelLinks[6] || name === tunnelLinks.secured;
    const place =
      name === tunnelLinks[4] || name === tunnelLinks[6] ? this.#ports.machine : this.#ports.fabric;
    const yes = Buffer.from([1]);
    const data = [
      attribute(vxlan.network, uint32(config.network)),
      attribute(vxlan.learning, Buffer.from([0])),
      attribute(vxlan.port, netUint16(config.port)),
      // VXLAN-GBP carries the lower 16 bits of the packet mark, which identify the sender's Muster namespace.
      attribute(vxlan.groupPolicy),
      // An unspecified local address makes this an IPv6 device, and lets the host's routes choose the source.
      ...(isV6 ? [attribute(vxlan.local6, Buffer.alloc(16))] : []),
      ...(isV6 ? [attribute(vxlan.sendWithoutSum6, yes), attribute(vxlan.takeWithoutSum6, yes)] : []),
    ];
    const namespace = openSync(this.#ports.namespace, "r");
    try {
      addLink(
        place,
        { name, kind: "vxlan", data },
        attribute(linkAttribute.mac, Buffer.from(config.mac, "hex")),
        attribute(linkAttribute.mtu, uint32(config.mtuBytes)),
        attribute(linkAttribute.namespace, uint32(namespace)),
      );
    } catch (error) {
      throw toUserError(error, config.port);
    } finally {
      closeSync(namespace);
    }
  }

  /** Brings the device up, which opens its UDP socket. */
  #bringUp(name: TunnelLink, index: number, { mtuBytes, port }: VxlanConfig): void {
    try {
      setUp(this.#ports.fabric, index, name, attribute(linkAttribute.mtu, uint32(mtuBytes)));
    } catch (error) {
      throw toUserError(error, port);
    }
  }

  #find(name: TunnelLink, config: VxlanConfig): Found | undefined {
    const body = [linkHeader(), attribute(linkAttribute.name, cString(name))];
    const reply = this.#ports.fabric.query(`find link ${name}`, netlinkType.getLink, ...body);
    if (reply === undefined) return undefined;
    const nested = findAttribute(reply, attributesFrom, linkAttribute.info) ?? Buffer.alloc(0);
    const data = findAttribute(nested, 0, linkInfo.data) ?? Buffer.alloc(0);
    return {
      index: reply.readInt32LE(headerBytes + 4),
      isUp: (reply.readUInt32LE(headerBytes + 8) & linkIsUp) !== 0,
      mtuBytes: findAttribute(reply, attributesFrom, linkAttribute.mtu)?.readUInt32LE(0) ?? 0,
      isOfShape:
        findAttribute(nested, 0, linkInfo.kind)?.toString("latin1").replace(/\0$/, "") === "vxlan" &&
        findAttribute(reply, attributesFrom, linkAttribute.mac)?.toString("hex") === config.mac &&
        findAttribute(data, 0, vxlan.network)?.readUInt32LE(0) === config.network &&
        findAttribute(data, 0, vxlan.port)?.readUInt16BE(0) === config.port &&
        findAttribute(data, 0, vxlan.groupPolicy) !== undefined &&
        findAttribute(data, 0, vxlan.learning)?.readUInt8(0) === 0,
    };
  }
}

/** Translates a kernel error from a VXLAN request into a message for users. */
function toUserError(error: unknown, port: number): unknown {
  if (!(error instanceof SystemCallError)) return error;
  const { EOPNOTSUPP, EEXIST, EADDRINUSE } = constants.errno;
  const reasons = new Map([
    [
      EOPNOTSUPP,
      "this machine's kernel has no VXLAN support: load the vxlan module, which some distributions ship in a package of extra modules",
    ],
    [EEXIST, `another agent of this fleet uses UDP port ${port} on this machine: each needs its own port`],
    [EADDRINUSE, `another program uses UDP port ${port} on this machine`],
  ]);
  const reason = reasons.get(error.errno);
  return reason === undefined ? error : new Error(reason, { cause: error });
}
