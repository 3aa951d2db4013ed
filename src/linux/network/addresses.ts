/** Conversion of IPv4 and IPv6 addresses between text and bytes, and IPv4 allocation from a range. */
import { assert } from "../../model/assert.ts";
import { formatIpv4, parseIpv4, type Ipv4Range } from "../../model/network/ipv4-range.ts";

/**
 * Returns the first free address after `last`, wrapping around, or undefined if all are in use. Delayed reuse
 * keeps late packets from reaching a new owner. The first and last address of the range are skipped.
 */
export function pickIpv4(
  range: Ipv4Range,
  isTaken: (address: string) => boolean,
  last: string | undefined,
): string | undefined {
  const hosts = range.size - 2;
  const lastValue = last === undefined ? undefined : parseIpv4(last);
  const start = lastValue === undefined ? 0 : lastValue - range.base;
  for (let step = 0; step < hosts; step += 1) {
    const candidate = formatIpv4(range.base + 1 + ((start + step) % hosts));
    if (!isTaken(candidate)) return candidate;
  }
  return undefined;
}

export function ipv4Bytes(text: string): Buffer {
  const value = parseIpv4(text);
  assert(value !== undefined, "an IPv4 address has four parts");
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Returns the bytes of an IPv4 or IPv6 address. */
export function addressBytes(text: string): Buffer {
  return text.includes(":") ? ipv6Bytes(text) : ipv4Bytes(text);
}

/** Returns the bytes of an IPv4 or IPv6 address in hexadecimal. */
export function addressHex(text: string): string {
  return addressBytes(text).toString("hex");
}

/** Formats an IPv4 or IPv6 address. IPv6 is in the same form as from `canonicalIpv6`. */
export function addressText(bytes: Buffer): string {
  if (bytes.length === 4) return bytes.join(".");
  let text = bytes.readUInt16BE(0).toString(16);
  for (let at = 2; at < 16; at += 2) text += `:${bytes.readUInt16BE(at).toString(16)}`;
  // Fast path for large dumps: only consecutive zero groups need compression.
  return text.includes("0:0") ? canonicalIpv6(text) : text;
}

/** Parses any IPv6 notation except an embedded IPv4 address or a zone. */
export function ipv6Bytes(text: string): Buffer {
  const digits = expandIpv6(text);
  assert(digits !== undefined, "an IPv6 address has eight groups");
  return Buffer.from(digits, "hex");
}

export function isIpv6(text: string): boolean {
  return expandIpv6(text) !== undefined;
}

/** Returns the canonical form of an IPv6 address (RFC 5952), which the URL standard also uses. */
export function canonicalIpv6(text: string): string {
  return new URL(`http://[${text}]`).hostname.slice(1, -1);
}

/** Returns the address as 32 hexadecimal digits. */
function expandIpv6(text: string): string | undefined {
  if (/[^0-9a-f:]/i.test(text)) return undefined;
  const gap = text.indexOf("::");
  const head = paddedGroups(gap === -1 ? text : text.slice(0, gap));
  if (gap === -1 || head === undefined) return head?.length === 32 ? head : undefined;
  const tail = paddedGroups(text.slice(gap + 2));
  return tail !== undefined && head.length + tail.length < 32
    ? head.padEnd(32 - tail.length, "0") + tail
    : undefined;
}

function paddedGroups(text: string): string | undefined {
  let digits = "";
  for (const group of text === "" ? [] : text.split(":")) {
    if (group === "" || group.length > 4) return undefined;
    digits += group.padStart(4, "0");
  }
  return digits;
}
