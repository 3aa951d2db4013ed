/**
 * Parsing of conntrack entries (nfnetlink_conntrack.h), and interpretation of their remaining timeout
 * (nf_conntrack_proto_tcp.c).
 */
import { attribute, findAttribute, type NetlinkRequest } from "../../../../linux/network/netlink.ts";

export const getConnection = (1 << 8) | 1;
export const deleteConnection = (1 << 8) | 2;
const headerBytes = 16 + 4;
const attributes = { original: 1, reply: 2, status: 3, protocol: 4, timeout: 7 } as const;
/** Attributes nested in CTA_PROTOINFO_TCP. */
const tcpParts = { state: 1, callerFlags: 4 } as const;
const states = {
  synSent: 1,
  synReceived: 2,
  established: 3,
  finWait: 4,
  closeWait: 5,
  timeWait: 7,
  close: 8,
} as const;
const seenReply = 0x2;
/** IP_CT_TCP_FLAG_CLOSE_INIT: this side sent the first FIN. */
const closedFirst = 0x04;
const dataUnacknowledged = 0x10;
const udp = 17;
/**
 * Remaining conntrack timeout, by TCP state, at or below which a connection counts as stalled. Each packet
 * resets the timeout, so a low value means that nothing has happened for a while. SYN_SENT starts at 120 s.
 * ESTABLISHED starts at five days, but at 300 s while data is unacknowledged, and lower after three
 * retransmissions (`conntrackTimeoutRules`).
 */
const stalledSeconds: Readonly<Record<number, number>> = { [states.synSent]: 118, [states.established]: 298 };
/** Attribute types of a tuple's addresses, by the address family in the message header. */
const addressParts: Readonly<Record<number, { readonly source: number; readonly destination: number }>> = {
  2: { source: 1, destination: 2 },
  10: { source: 3, destination: 4 },
};

/**
 * Returns a doubly nested attribute. In a tuple, group 1 holds the addresses, and group 2 the protocol and
 * ports.
 */
function partOf(connection: Buffer, type: number, group: number, part: number): Buffer | undefined {
  const nested = findAttribute(connection, headerBytes, type);
  const parts = nested === undefined ? undefined : findAttribute(nested, 0, group);
  return parts === undefined ? undefined : findAttribute(parts, 0, part);
}

const familyOf = (connection: Buffer): number => connection.readUInt8(headerBytes - 4);

function addressOf(connection: Buffer, tuple: number, end: "source" | "destination"): string {
  const part = addressParts[familyOf(connection)]?.[end] ?? 0;
  return partOf(connection, tuple, 1, part)?.toString("hex") ?? "";
}

/** Returns the original destination address, in hexadecimal. */
export const originalDestinationOf = (connection: Buffer): string =>
  addressOf(connection, attributes.original, "destination");

/** Returns the source address before SNAT, in hexadecimal. */
export const originalSourceOf = (connection: Buffer): string =>
  addressOf(connection, attributes.original, "source");

export const originalSourcePortOf = (connection: Buffer): number | undefined =>
  partOf(connection, attributes.original, 2, 2)?.readUInt16BE(0);

export const originalPortOf = (connection: Buffer): number | undefined =>
  partOf(connection, attributes.original, 2, 3)?.readUInt16BE(0);

/** Returns the destination after DNAT, in hexadecimal. */
export const replicaOf = (connection: Buffer): string => addressOf(connection, attributes.reply, "source");

export const replicaPortOf = (connection: Buffer): number | undefined =>
  partOf(connection, attributes.reply, 2, 2)?.readUInt16BE(0);

const numberOf = (connection: Buffer, type: number): number =>
  findAttribute(connection, headerBytes, type)?.readUInt32BE(0) ?? 0;

const ofTcp = (connection: Buffer, part: number): number =>
  partOf(connection, attributes.protocol, 1, part)?.readUInt8(0) ?? 0;

export const isUdp = (connection: Buffer): boolean =>
  partOf(connection, attributes.original, 2, 1)?.readUInt8(0) === udp;

export const secondsLeftOf = (connection: Buffer): number => numberOf(connection, attributes.timeout);

/**
 * Returns the state of a TCP connection that the replica has accepted and not closed, or else undefined.
 * `half-closed` means that only the client has sent a FIN.
 */
export function openStateOf(connection: Buffer): "open" | "half-closed" | undefined {
  const state = ofTcp(connection, tcpParts.state);
  if (state === states.synReceived || state === states.established) return "open";
  const hasOneFin = state === states.finWait || state === states.closeWait;
  return hasOneFin && (ofTcp(connection, tcpParts.callerFlags) & closedFirst) !== 0
    ? "half-closed"
    : undefined;
}

/** Returns true if a SYN was sent and has no reply yet. */
export const isSynSent = (connection: Buffer): boolean =>
  ofTcp(connection, tcpParts.state) === states.synSent;

/**
 * Returns true if the connection is closed. The kernel keeps the conntrack entry for a while, and replaces it
 * when the same port opens a new connection.
 */
export function isClosed(connection: Buffer): boolean {
  const state = ofTcp(connection, tcpParts.state);
  return state === states.timeWait || state === states.close;
}

/**
 * Returns true if the replica has failed to acknowledge data. A short conntrack timeout alone does not prove
 * this: the timeout is equally short while the client has data to acknowledge, or while a slow reader on
 * either side has closed its TCP window.
 */
export function isStalled(connection: Buffer): boolean {
  const isAwaitingReplica =
    (numberOf(connection, attributes.status) & seenReply) === 0 ||
    (ofTcp(connection, tcpParts.callerFlags) & dataUnacknowledged) !== 0;
  const seconds = stalledSeconds[ofTcp(connection, tcpParts.state)];
  return isAwaitingReplica && seconds !== undefined && numberOf(connection, attributes.timeout) <= seconds;
}

/**
 * Returns the reply tuple, which contains the replica's address and so identifies the entry in a delete
 * request. The original tuple is unsafe: when the request arrives, that tuple may belong to a new connection
 * to another replica. The conntrack ID is no safer, being only a hash of the original tuple and a memory
 * address.
 */
export const replyTupleOf = (connection: Buffer): Buffer =>
  findAttribute(connection, headerBytes, attributes.reply) ?? Buffer.alloc(0);

/** Returns the body of a request that gets or deletes this entry. */
export function identityOf(connection: Buffer): readonly Buffer[] {
  return [
    Buffer.from([familyOf(connection), 0, 0, 0]),
    attribute(attributes.reply, replyTupleOf(connection)),
  ];
}

export function deleteRequest(connection: Buffer): NetlinkRequest {
  return { type: deleteConnection, flags: 0, body: identityOf(connection) };
}
