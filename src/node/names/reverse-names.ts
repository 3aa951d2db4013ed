/**
 * Reverse DNS names, such as `10.4.208.10.in-addr.arpa` (RFC 1035, 3.5) and names under `ip6.arpa` (RFC 3596,
 * 2.5).
 */
import { isIP, isIPv4 } from "node:net";

/**
 * Returns the IP address that a reverse name stands for, formatted as in `model/network/address.ts`. Returns
 * undefined for any other name.
 */
export function addressOfReverse(name: string): string | undefined {
  const ipv4 = /^((?:\d{1,3}\.){4})in-addr\.arpa$/.exec(name)?.[1];
  if (ipv4 !== undefined) return ipv4.slice(0, -1).split(".").toReversed().join(".");
  const ipv6 = /^((?:[0-9a-f]\.){32})ip6\.arpa$/.exec(name)?.[1];
  if (ipv6 === undefined) return undefined;
  const digits = ipv6.replaceAll(".", "").split("").toReversed().join("");
  return (digits.match(/.{4}/g) ?? []).map((group) => group.replace(/^0{1,3}/, "")).join(":");
}

/**
 * Returns whether the reverse name of an address or prefix lies within one of the networks, such as
 * `10.208.4.0/23`.
 */
export function isReverseIn(name: string, networks: () => readonly string[]): boolean {
  const bits = bitsOf(name);
  return (
    bits !== undefined &&
    networks().some((network) => {
      const [address = "", length] = network.split("/");
      const start = bitsOf(reverseNameOf(address))?.slice(0, 1 + Number(length));
      return start !== undefined && bits.startsWith(start);
    })
  );
}

/**
 * Returns the character `4` or `6` for the address family, followed by the binary digits of the address or
 * prefix in the reverse name.
 */
function bitsOf(name: string): string | undefined {
  const [, ipv4, ipv6] =
    /^(?:((?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){1,4})in-addr|((?:[0-9a-f]\.){1,32})ip6)\.arpa$/.exec(
      name,
    ) ?? [];
  const labels = (ipv4 ?? ipv6)?.slice(0, -1).split(".").toReversed();
  const [family, radix, width] = ipv4 === undefined ? ["6", 16, 4] : ["4", 10, 8];
  return (
    labels &&
    family + labels.map((label) => Number.parseInt(label, radix).toString(2).padStart(width, "0")).join("")
  );
}

/**
 * Returns the generic label for an address whose deployment this node does not know, such as
 * `ip-10-208-4-10`.
 */
export function labelOfAddress(address: string): string {
  return `ip-${address.replaceAll(/[.:]/g, "-")}`;
}

/** The inverse of `labelOfAddress`. Returns undefined for any other label. */
export function addressOfLabel(label: string): string | undefined {
  const parts = /^ip-([0-9a-f-]+)$/.exec(label)?.[1]?.split("-") ?? [];
  const address = parts.join(parts.length === 4 ? "." : ":");
  return !parts.includes("") && isIP(address) !== 0 ? address : undefined;
}

/** Returns the reverse name of an IPv4 or IPv6 address. */
export function reverseNameOf(address: string): string {
  if (isIPv4(address)) return `${address.split(".").toReversed().join(".")}.in-addr.arpa`;
  return `${ipv6Digits(address).split("").toReversed().join(".")}.ip6.arpa`;
}

/** Returns all 32 hexadecimal digits of an IPv6 address in any notation. */
function ipv6Digits(address: string): string {
  // URL parsing normalises the address to hexadecimal groups with at most one `::`.
  const { hostname } = new URL(`http://[${address.replace(/%.*$/, "")}]`);
  const [before = [], after = []] = hostname
    .slice(1, -1)
    .split("::")
    .map((half) => half.split(":").filter((group) => group !== ""));
  const gap = Array<string>(8 - before.length - after.length).fill("0");
  return [...before, ...gap, ...after].map((group) => group.padStart(4, "0")).join("");
}
