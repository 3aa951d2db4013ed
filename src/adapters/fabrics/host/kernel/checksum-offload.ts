/**
 * Detection and workaround for NICs with broken checksum offload.
 *
 * The kernel offloads checksums to the NIC, including those of tunnelled packets if the NIC claims to support
 * the tunnel type. Some NICs compute them incorrectly, especially in virtual machines. Ping between replicas
 * still works, because the kernel computes ICMP checksums. But connections fail, and replies that need
 * reverse NAT, as from a service address, are not translated.
 *
 * The receiver drops corrupt packets silently, so the sender must probe. The probe is two UDP datagrams to a
 * closed port, one with an offloaded checksum and one with a checksum computed here. Only an intact datagram
 * causes an ICMP port unreachable.
 *
 * Disabling offload halves the throughput between machines, so only affected nodes disable it.
 */
import { FFIType } from "bun:ffi";
import { openLibc, SystemCallError, withPointer } from "../../../../linux/libc.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import { ipv6Bytes } from "../../../../linux/network/addresses.ts";

const familyV6 = 10;
const notBlocking = 0o2_000_000 | 0o4_000;
const datagram = 2;
const raw = 3;
const udp = 17;
const socketLevel = 1;
const optionError = 4;
const errorRefused = 111;
/** The discard port (RFC 863), on which nothing listens in a fabric. */
const closedPort = 9;
const addressBytes = 28;
/**
 * Wait after each datagram. The peer's kernel rate-limits ICMP errors to a burst of six, then one per second.
 */
const pausesMs = [20, 200, 1_000];
const ethtoolRequest = 0x8946;
const ethtoolGetChecksums = 0x16;
const ethtoolSetChecksums = 0x17;

function openCalls() {
  return openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    connect: { args: ["i32", "ptr", "u32"], returns: "i32" },
    getsockname: { args: ["i32", "ptr", "ptr"], returns: "i32" },
    getsockopt: { args: ["i32", "i32", "i32", "ptr", "ptr"], returns: "i32" },
    send: { args: ["i32", "ptr", "u64", "i32"], returns: FFIType.i64_fast },
    sendto: { args: ["i32", "ptr", "u64", "i32", "ptr", "u32"], returns: FFIType.i64_fast },
    ioctl: { args: ["i32", "u64", "ptr"], returns: "i32" },
    close: { args: ["i32"], returns: "i32" },
  });
}

export interface ChecksumOffloadPorts {
  readonly clock: Clock;
  /** Calls `open` in the fabric's network namespace. */
  readonly within: <T>(open: () => T) => T;
}

export class ChecksumOffload {
  readonly #ports: ChecksumOffloadPorts;
  readonly #libc = openCalls();

  constructor(ports: ChecksumOffloadPorts) {
    this.#ports = ports;
  }

  /**
   * Returns true if packets with offloaded checksums arrive corrupted at `peer`, the IPv6 address of another
   * node's fabric. Returns undefined if no probe gets a response. If offload works, one probe is enough.
   */
  async isCorrupting(peer: string): Promise<boolean | undefined> {
    const { socket, connect, send, sendto, close } = this.#libc.symbols;
    const to = Buffer.alloc(addressBytes);
    to.writeUInt16LE(familyV6, 0);
    to.writeUInt16BE(closedPort, 2);
    ipv6Bytes(peer).copy(to, 8);
    const [udpSocket, rawSocket] = this.#ports.within(() => [
      socket(familyV6, datagram | notBlocking, 0),
      socket(familyV6, raw | notBlocking, udp),
    ]);
    try {
      if (udpSocket < 0 || rawSocket < 0) throw new SystemCallError("open sockets", this.#libc.errno());
      if (connect(udpSocket, to, to.length) !== 0) return undefined;
      const offloadedPayload = Buffer.from("card");
      const sendOffloaded = () => send(udpSocket, offloadedPayload, offloadedPayload.length, 0);
      if (await this.#isRefused(udpSocket, sendOffloaded)) return false;
      const computed = withChecksum(this.#nameOf(udpSocket), to, Buffer.from("kernel"));
      // A raw socket takes the port from the UDP header, and requires port 0 in the socket address.
      to.writeUInt16BE(0, 2);
      const sendComputed = () => sendto(rawSocket, computed, computed.length, 0, to, to.length);
      if (!(await this.#isRefused(udpSocket, sendComputed))) return undefined;
      // The software checksum got through. Try offload once more, because the first probe may have failed
      // only because the path was down.
      return !(await this.#isRefused(udpSocket, sendOffloaded));
    } finally {
      for (const fd of [udpSocket, rawSocket]) if (fd >= 0) close(fd);
    }
  }

  /**
   * Disables transmit checksum offload on a fabric link, such as the tunnel's. The setting lasts as long as
   * the link.
   */
  disableFor(link: string): void {
    this.#ethtool(link, ethtoolSetChecksums);
  }

  isDisabledFor(link: string): boolean {
    return this.#ethtool(link, ethtoolGetChecksums) === 0;
  }

  close(): void {
    this.#libc.close();
  }

  /** Reads an ethtool setting of a link, or sets it to 0 (linux/ethtool.h, struct ethtool_value). */
  #ethtool(link: string, command: number): number {
    const value = Buffer.alloc(8);
    value.writeUInt32LE(command, 0);
    const ifreq = Buffer.alloc(40);
    ifreq.write(link.slice(0, 15), "latin1");
    const request = withPointer(ifreq, 16, value);
    const { socket, ioctl, close } = this.#libc.symbols;
    const fd = this.#ports.within(() => socket(familyV6, datagram | notBlocking, 0));
    const isDone = ioctl(fd, ethtoolRequest, request) === 0;
    const errno = this.#libc.errno();
    close(fd);
    if (!isDone)
      throw new SystemCallError(
        `cannot read or change the checksum offload setting of ${link} (ethtool ioctl)`,
        errno,
      );
    return request.readUInt32LE(ifreq.length + 4);
  }

  async #isRefused(socket: number, send: () => unknown): Promise<boolean> {
    for (const milliseconds of pausesMs) {
      send();
      await pause(this.#ports.clock, milliseconds);
      const error = Buffer.alloc(4);
      const length = Buffer.from([4, 0, 0, 0]);
      this.#libc.symbols.getsockopt(socket, socketLevel, optionError, error, length);
      if (error.readInt32LE(0) === errorRefused) return true;
    }
    return false;
  }

  #nameOf(socket: number): Buffer {
    const name = Buffer.alloc(addressBytes);
    const length = Buffer.from([addressBytes, 0, 0, 0]);
    if (this.#libc.symbols.getsockname(socket, name, length) !== 0)
      throw new SystemCallError(
        "cannot get the address of the socket that tests checksum offload (getsockname)",
        this.#libc.errno(),
      );
    return name;
  }
}

/** Builds a UDP datagram with header and checksum. `from` and `to` are struct sockaddr_in6. */
function withChecksum(from: Buffer, to: Buffer, payload: Buffer): Buffer {
  const header = Buffer.alloc(8);
  from.copy(header, 0, 2, 4);
  to.copy(header, 2, 2, 4);
  const packet = Buffer.concat([header, payload]);
  packet.writeUInt16BE(packet.length, 4);
  // The checksum covers a pseudo-header of both addresses, the length and the protocol (RFC 8200, section
  // 8.1).
  const rest = Buffer.from([0, 0, 0, packet.length, 0, 0, 0, udp]);
  const summed = Buffer.concat([from.subarray(8, 24), to.subarray(8, 24), rest, packet]);
  let sum = 0;
  for (let at = 0; at < summed.length; at += 2) sum += summed.readUInt16BE(at);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16);
  packet.writeUInt16BE(~sum & 0xffff || 0xffff, 6);
  return packet;
}
