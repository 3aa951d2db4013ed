/** Access to the DNS message header, and TCP framing (RFC 1035, sections 4.1.1 and 4.2.2). */

const headerBytes = 12;
const responseBit = 0x80;
const truncatedBit = 0x02;
/** The response codes SERVFAIL, NOTIMP and REFUSED, after which another resolver may still succeed. */
const failures: ReadonlySet<number> = new Set([2, 4, 5]);

/** Returns the DNS transaction ID. */
export function transactionIdOf(packet: Uint8Array): number {
  return ((packet[0] ?? 0) << 8) | (packet[1] ?? 0);
}

export function withTransactionId(packet: Uint8Array, id: number): Uint8Array {
  const changed = Uint8Array.from(packet);
  changed.set([id >> 8, id & 255]);
  return changed;
}

export function isResponseTo(packet: Uint8Array, id: number): boolean {
  return (
    packet.length >= headerBytes && transactionIdOf(packet) === id && ((packet[2] ?? 0) & responseBit) !== 0
  );
}

/** Returns true if the response is truncated (TC bit). */
export function isTruncated(response: Uint8Array): boolean {
  return ((response[2] ?? 0) & truncatedBit) !== 0;
}

export function isFailure(response: Uint8Array): boolean {
  return failures.has((response[3] ?? 0) & 15);
}

/** Returns a SERVFAIL response to the query. */
export function servfailFor(query: Uint8Array): Uint8Array {
  const response = Uint8Array.from(query);
  response.set([(response[2] ?? 0) | responseBit, 2], 2);
  return response;
}

/** Prefixes a message with its length, for TCP. */
export function framed(packet: Uint8Array): Uint8Array {
  const frame = new Uint8Array(2 + packet.length);
  frame.set([packet.length >> 8, packet.length & 255]);
  frame.set(packet, 2);
  return frame;
}

/** Splits received TCP data into complete messages and the remaining bytes. */
export function unframed(received: Uint8Array): {
  readonly packets: readonly Uint8Array[];
  readonly rest: Uint8Array;
} {
  const packets: Uint8Array[] = [];
  let rest = received;
  while (rest.length >= 2) {
    const end = 2 + (((rest[0] ?? 0) << 8) | (rest[1] ?? 0));
    if (rest.length < end) break;
    packets.push(rest.slice(2, end));
    rest = rest.subarray(end);
  }
  return { packets, rest: rest.slice() };
}
