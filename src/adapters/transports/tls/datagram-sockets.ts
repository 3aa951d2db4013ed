/** A node's UDP sockets. Chooses the socket for each destination, and ignores ICMP errors. */
import { openLibc } from "../../../linux/libc.ts";
import type { Address } from "../../../ports/transport.ts";
import { formatAddress, ipVersionOf, isIpv6, parseAddress } from "./address.ts";

type UdpSocket = Bun.udp.Socket<"uint8array">;

export interface DatagramSocketsPorts {
  received(from: Address, bytes: Uint8Array): void;
}

/** The parsed destination for an address, and the socket to send from. */
interface Route {
  readonly host: string;
  readonly port: number;
  readonly socket: UdpSocket;
}

/** Maximum size of the route cache, which is cleared when full. */
const routesMax = 4_096;

export class DatagramSockets {
  readonly #ports: DatagramSocketsPorts;
  readonly #routes = new Map<Address, Route>();
  readonly #sockets: { readonly host: string; readonly socket: UdpSocket }[] = [];

  constructor(ports: DatagramSocketsPorts) {
    this.#ports = ports;
  }

  /** Throws if the address is in use. */
  async bind(host: string, port: number): Promise<void> {
    const socket = await Bun.udpSocket({
      hostname: host,
      port,
      binaryType: "uint8array",
      socket: {
        data: (_, bytes, fromPort, fromHost) =>
          this.#ports.received(formatAddress(fromHost, fromPort), bytes),
        // These errors are ICMP messages about earlier datagrams. Callers already handle loss.
        error: () => undefined,
      },
    });
    ignoreIcmpErrors(socket);
    this.#sockets.push({ host, socket });
    this.#routes.clear();
  }

  /** Sends best-effort: a datagram that cannot be sent is dropped. The host must be an IP address. */
  send(to: Address, bytes: Uint8Array): void {
    const route = this.#routes.get(to) ?? this.#findRoute(to);
    if (route === undefined) return;
    const { host, port, socket } = route;
    try {
      socket.send(bytes, port, host);
    } catch {
      // A retry would hide the drops of this machine's packet filter from the measurement of packet loss.
    }
  }

  close(): void {
    this.#routes.clear();
    for (const { socket } of this.#sockets.splice(0)) socket.close();
  }

  #findRoute(to: Address): Route | undefined {
    const target = parseAddress(to);
    if (target === undefined || ipVersionOf(target.host) === undefined) return undefined;
    const socket = this.#socketFor(target.host);
    if (socket === undefined) return undefined;
    const route = { ...target, socket };
    if (this.#routes.size >= routesMax) this.#routes.clear();
    this.#routes.set(to, route);
    return route;
  }

  /**
   * Returns a socket of the destination's family. A loopback socket is preferred for loopback destinations,
   * and avoided for others.
   */
  #socketFor(host: string): UdpSocket | undefined {
    const isSameFamily = this.#sockets.filter((bound) => isIpv6(bound.host) === isIpv6(host));
    const candidates =
      isSameFamily.length > 0 ? isSameFamily : this.#sockets.filter((bound) => bound.host === "::");
    return (candidates.find((bound) => isLoopback(bound.host) === isLoopback(host)) ?? candidates[0])?.socket;
  }
}

function isLoopback(host: string): boolean {
  return host === "::1" || host.startsWith("127.");
}

/**
 * Disables IP_RECVERR, which is on for Bun's unconnected UDP sockets. With that option, an ICMP error from a
 * dead peer fails the next send to a healthy peer.
 */
function ignoreIcmpErrors(socket: object): void {
  const fd = "fd" in socket && typeof socket.fd === "number" ? socket.fd : undefined;
  if (fd === undefined) return;
  const libc = openLibc({ setsockopt: { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" } });
  const off = new Int32Array([0]);
  // IPPROTO_IP/IP_RECVERR and IPPROTO_IPV6/IPV6_RECVERR. The call for the other family fails harmlessly.
  libc.symbols.setsockopt(fd, 0, 11, off, 4);
  libc.symbols.setsockopt(fd, 41, 25, off, 4);
  libc.close();
}
