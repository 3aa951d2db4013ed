/** A contiguous range of IPv4 addresses, such as a network or a node's block. */

export interface Ipv4Range {
  /** First address of the range as a number. */
  readonly base: number;
  readonly size: number;
}

/**
 * Parses CIDR notation such as `10.210.0.0/16`. Returns undefined unless the prefix length is from 8 to 31.
 */
export function parseIpv4Range(text: string): Ipv4Range | undefined {
  const [address = "", bits = ""] = text.split("/");
  const value = parseIpv4(address);
  const length = Number(bits);
  if (value === undefined || !/^\d{1,2}$/.test(bits) || length > 31 || length < 8) return undefined;
  const size = 2 ** (32 - length);
  return { base: value - (value % size), size };
}

export function parseIpv4(text: string): number | undefined {
  const parts = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/.exec(text)?.slice(1).map(Number);
  if (parts === undefined || parts.some((part) => part > 255)) return undefined;
  return parts.reduce((value, part) => value * 256 + part, 0);
}

export function formatIpv4(value: number): string {
  return [24, 16, 8, 0].map((shift) => (value >>> shift) & 255).join(".");
}

/** Formats a range in CIDR notation, such as `10.210.0.0/16`. */
export function formatIpv4Range({ base, size }: Ipv4Range): string {
  return `${formatIpv4(base)}/${32 - Math.log2(size)}`;
}

export function overlaps(a: Ipv4Range, b: Ipv4Range): boolean {
  return a.base < b.base + b.size && b.base < a.base + a.size;
}

export function contains(outer: Ipv4Range, inner: Ipv4Range): boolean {
  return outer.base <= inner.base && inner.base + inner.size <= outer.base + outer.size;
}
