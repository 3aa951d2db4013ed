/** Lists and destroys sockets through sock_diag(7), which avoids having the kernel format the tables in /proc. */
import type { AddressFamily } from "../../../../model/network/endpoints.ts";
import type { HostPort } from "../../../../model/network/host-port.ts";
import type { Listener } from "../../../../ports/fabric.ts";
import { addressHex } from "../../../../linux/network/addresses.ts";
import { findAttribute, type NetlinkRequest, type NetlinkSocket } from "../../../../linux/network/netlink.ts";
import type { Protocol } from "../../../../model/network/protocol.ts";

/** Netlink family NETLINK_SOCK_DIAG. */
export const sockDiagFamily = 4;

const getSockets = 20;
/** TCPDIAG_GETSOCK. Unlike `getSockets`, it lists both families in one scan of the kernel's hash table. */
const getTcpSockets = 18;
const destroySocket = 21;
const headerBytes = 16;
const addressAt = headerBytes + 8;
/** Size of a response without its attributes (inet_diag.h, struct inet_diag_msg). */
const responseBytes = 72;
const isIpv6Only = 11;
const families = [2, 10] as const;
const tcp = 6;
/** TCP_ESTABLISHED, TCP_FIN_WAIT1 and TCP_FIN_WAIT2: the states in which a socket can wait for data. */
const receivingStates = (1 << 1) | (1 << 4) | (1 << 5);
const ipv4MappedPrefix = "00000000000000000000ffff";
const udp = 17;
/** The socket states that count as listening: TCP_LISTEN, and TCP_CLOSE for unconnected UDP sockets. */
const listeningStates = { tcp: 1 << 10, udp: 1 << 7 } as const;

interface SocketInfo {
  readonly protocol: Protocol;
  readonly family: number;
  /** The message with its header. */
  readonly message: Buffer;
}

/** Returns a struct inet_diag_req_v2 without a socket ID. */
function requestOf(family: number, protocol: number, states: number): Buffer {
  const request = Buffer.alloc(56);
  request.writeUInt8(family, 0);
  request.writeUInt8(protocol, 1);
  request.writeUInt32LE(states, 4);
  return request;
}

function dumpSockets(
  socket: NetlinkSocket,
  protocols: readonly Protocol[] = ["tcp", "udp"],
): readonly SocketInfo[] {
  const what = "list listening sockets";
  // A struct inet_diag_req has the states after the socket ID.
  const tcpRequest = Buffer.alloc(60);
  tcpRequest.writeUInt32LE(listeningStates.tcp, 52);
  return [...new Set(protocols)].flatMap((protocol) => {
    const messages =
      protocol === "tcp"
        ? socket.list(what, getTcpSockets, tcpRequest)
        : families.flatMap((family) =>
            socket.list(what, getSockets, requestOf(family, udp, listeningStates.udp)),
          );
    return messages.map((message) => ({ protocol, family: message.readUInt8(headerBytes), message }));
  });
}

/** The port follows the socket's family, state, timer and retransmission fields. */
function portOf(message: Buffer): number {
  return message.readUInt16BE(headerBytes + 4);
}

/** Takes a snapshot of the listening sockets. Returns a function that tests whether a port is in use. */
export function portsInUse(
  socket: NetlinkSocket,
  protocols?: readonly Protocol[],
): (place: HostPort) => boolean {
  const held = new Map<string, string[]>();
  for (const { protocol, family, message } of dumpSockets(socket, protocols)) {
    const key = `${protocol} ${portOf(message)}`;
    const address = message.toString("hex", addressAt, addressAt + (family === 2 ? 4 : 16));
    held.set(key, [...(held.get(key) ?? []), address]);
  }
  return ({ protocol, port, address }) => {
    const addresses = held.get(`${protocol} ${port}`) ?? [];
    if (address === undefined) return addresses.length > 0;
    const wanted = addressHex(address);
    return addresses.some((one) => one === wanted || /^0+$/.test(one));
  };
}

export function listenersOf(socket: NetlinkSocket, protocols: readonly Protocol[]): readonly Listener[] {
  return dumpSockets(socket, protocols).map(({ protocol, family, message }) => {
    const reached = family === 2 ? familiesOfIpv4(message) : familiesOfIpv6(message);
    return { port: portOf(message), protocol, families: reached };
  });
}

function familiesOfIpv4(message: Buffer): readonly AddressFamily[] {
  return message.readUInt8(addressAt) === 127 ? [] : ["ipv4"];
}

/** A socket bound to `::` also accepts IPv4, unless IPV6_V6ONLY is set. */
function familiesOfIpv6(message: Buffer): readonly AddressFamily[] {
  const address = message.toString("hex", addressAt, addressAt + 16);
  if (address === "0".repeat(32)) {
    const isOnlyIpv6 = findAttribute(message, headerBytes + responseBytes, isIpv6Only)?.readUInt8(0) === 1;
    return isOnlyIpv6 ? ["ipv6"] : ["ipv4", "ipv6"];
  }
  if (address.startsWith(ipv4MappedPrefix))
    return address.startsWith(`${ipv4MappedPrefix}7f`) ? [] : ["ipv4"];
  return address === "1".padStart(32, "0") || address.startsWith("fe80") ? [] : ["ipv6"];
}

/** The two ends of a TCP socket. Addresses are in hexadecimal. */
export interface SocketTuple {
  readonly source: string;
  readonly sourcePort: number;
  readonly destination: string;
  readonly destinationPort: number;
}

/**
 * Yields the SOCK_DESTROY requests for the sockets with these tuples, for each page of a dump. The dump supplies
 * each socket's cookie. Without it, a request that matches no connection would destroy a listener on that port.
 */
export function* destroyRequests(
  socket: NetlinkSocket,
  tuples: readonly SocketTuple[],
): Generator<readonly NetlinkRequest[], void> {
  const wanted = new Set(tuples.map(keyOf));
  for (const family of families) {
    const request = requestOf(family, tcp, receivingStates);
    for (const page of socket.pages("list connected sockets", getSockets, request))
      yield page
        .filter((message) => wanted.has(keyOf(tupleOf(family, message))))
        .map((message) => {
          const socketId = message.subarray(headerBytes + 4, headerBytes + 52);
          return { type: destroySocket, flags: 0, body: [Buffer.concat([request.subarray(0, 8), socketId])] };
        });
  }
}

/** Returns IPv4 addresses for an IPv6 socket that is connected to an IPv4-mapped address, as Java's are. */
function tupleOf(family: SocketInfo["family"], message: Buffer): SocketTuple {
  const addressOf = (at: number): string => {
    const address = message.toString("hex", at, at + (family === 2 ? 4 : 16));
    return address.startsWith(ipv4MappedPrefix) ? address.slice(ipv4MappedPrefix.length) : address;
  };
  return {
    source: addressOf(addressAt),
    sourcePort: portOf(message),
    destination: addressOf(addressAt + 16),
    destinationPort: message.readUInt16BE(headerBytes + 6),
  };
}

function keyOf({ source, sourcePort, destination, destinationPort }: SocketTuple): string {
  return `${source} ${sourcePort} ${destination} ${destinationPort}`;
}
