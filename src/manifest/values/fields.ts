/** Patterns, limits and parsers for spec values, shared by manifests, flags and the API. */
import { imageFromManifest, ownImage } from "../../model/images/own-image.ts";
import { isIPv4, isIPv6 } from "node:net";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { formatHostAddress } from "../../model/network/host-port.ts";
import { anyPort, replicasMax, type PortSpec } from "../../model/deployment/spec.ts";

/** A DNS label (RFC 1123, 2.1). */
export const namePattern = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;
/** Variable names that POSIX shells accept, plus dots and hyphens. */
export const envNamePattern = /^[A-Za-z_][A-Za-z0-9_.-]*$/;
/**
 * An image reference as nodes accept it: `[host[:port]/]path[:tag][@digest]` (OCI distribution specification,
 * pulling manifests).
 */
export const imagePattern =
  /^(?:(?:[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?(?:\.[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)*|\[[0-9a-fA-F:.]+\])(?::[0-9]{1,5})?\/)?[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:\/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*(?::[A-Za-z0-9_][A-Za-z0-9._-]{0,127})?(?:@sha256:[0-9a-f]{64})?$/;

/** A deployment label key: any text, as in Docker, except control and bidirectional formatting characters. */
export const deploymentLabelPattern =
  // oxlint-disable-next-line no-control-regex
  /^(?:[^\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff\ufeff]|[\ud800-\udbff][\udc00-\udfff]){1,4096}$/;
/**
 * A node label key, as used in placement constraints. The syntax follows Kubernetes, but does not distinguish
 * the prefix from the name.
 */
export const labelPattern = /^[A-Za-z0-9](?:[A-Za-z0-9._/-]{0,251}[A-Za-z0-9])?$/;
/** An HTTP header name, which is a token (RFC 9110, 5.6.2). */
export const headerNamePattern = /^[A-Za-z0-9!#$%&'*+.^_`|~-]{1,128}$/;
/** The path and query of an HTTP request line: printable ASCII without spaces. */
export const httpPathPattern = /^\/[\x21-\x7e]{0,4095}$/;

export const imageLengthMax = 512;
export const stopTimeoutMsMax = 7 * 24 * 3_600_000;
/** Upper limit for the durations of a probe. */
export const durationMsMax = 86_400_000;
export const logFilesMax = 100;
/** Maximum number of containers in a replica. Init containers are counted separately. */
export const containersMax = 64;
/** Length limits for lists and strings, chosen so that a spec easily fits into one Raft log entry. */
export const listLengthMax = 256;
export const textLengthMax = 32_768;
/** Maximum size of a spec as JSON, in bytes. */
export const specBytesMax = 256 * 1024;

/** Returns an error if the string cannot be passed to a process or a peer, otherwise undefined. */
export function invalidTextReason(text: string): string | undefined {
  if (text.includes("\0")) return "contains a NUL character";
  // UTF-8 cannot encode a lone surrogate, so the receiver would get a different string.
  return text.isWellFormed() ? undefined : "contains invalid Unicode (a lone surrogate)";
}

export function parseName(text: string): Outcome<string, string> {
  if (namePattern.test(text)) return ok(text);
  if (text.length > 63) return refused("is longer than 63 characters");
  return refused("is not a name: use lower-case letters, digits and hyphens, a letter or digit at both ends");
}

export function parseImage(text: string): Outcome<string, string> {
  if (text === ownImage || (text.length <= imageLengthMax && imagePattern.test(text)))
    return ok(imageFromManifest(text));
  return refused("is not an image reference such as nginx:1.27 or registry.example.com/team/app:1.2");
}

export function parseReplicas(text: string): Outcome<number, string> {
  if (!/^\d{1,15}$/.test(text)) return refused("is not a whole number");
  const replicas = Number(text);
  return replicas <= replicasMax
    ? ok(replicas)
    : refused(`is more than the ${replicasMax} replicas a deployment may have`);
}

export function parseVersion(text: string): Outcome<number, string> {
  const version = Number(text);
  return /^\d{1,15}$/.test(text) && version >= 1 ? ok(version) : refused("is not a version number");
}

export function parseLogFiles(text: string): Outcome<number, string> {
  const files = Number(text);
  return /^\d{1,3}$/.test(text) && files >= 1 && files <= logFilesMax
    ? ok(files)
    : refused(`is not a whole number from 1 to ${logFilesMax}`);
}

export function parsePortNumber(text: string): Outcome<number, string> {
  const port = Number(text);
  return /^\d{1,5}$/.test(text) && port >= 1 && port <= 65_535
    ? ok(port)
    : refused("is not a port between 1 and 65535");
}

/** Parses a published port number, or `auto` to let the node choose. */
export function parsePublishedPort(text: string): Outcome<number, string> {
  if (text === "auto") return ok(anyPort);
  return parsePortNumber(text).ok
    ? parsePortNumber(text)
    : refused("is neither a port between 1 and 65535 nor auto");
}

/**
 * Addresses in a published port, such as `0.0.0.0:8080:80`, that mean all addresses. The next list has those
 * that mean loopback.
 */
const everyAddress = ["0.0.0.0", "[::]"];
const ownAddress = ["127.0.0.1", "[::1]", "localhost"];

/** Parses a unicast address of a node into canonical form. IPv6 may be in brackets. */
export function parseAddress(written: string): Outcome<string, string> {
  const text = written.replace(/^\[(.*)\]$/, "$1");
  const [first = ""] = text.split(".");
  if (isIPv4(text) && first !== "0" && Number(first) < 224) return ok(text);
  if (!isIPv6(text) || text.includes("%"))
    return refused(
      isIPv4(text)
        ? "is not the address of a single machine"
        : "is not an address such as 192.0.2.7 or 2001:db8::7",
    );
  const canonical = new URL(`http://[${text}]`).hostname.slice(1, -1);
  return /^(?:::|ff|fe[89ab])/.test(canonical)
    ? refused("is not an address at which other machines can reach a node")
    : ok(canonical);
}

/** A port as a manifest has it. A spec keeps `public` in `exposure`, outside the template. */
export interface StatedPort extends PortSpec {
  readonly public?: boolean;
}

/**
 * Parses `[[ADDRESS:]PUBLISHED:]CONTAINER[/PROTOCOL]`, as in `8080:80/tcp`, `auto:80` or
 * `192.0.2.7:5432:5432`. The address may be `private`.
 */
export function parsePort(written: string): Outcome<StatedPort, string> {
  const [, host, text = written] = /^(\[[^\]]*\]|[^:[\]]+):([^:]*:[^:]*)$/.exec(written) ?? [];
  const match = /^(?:(\d+|auto):)?(\d+)(?:\/([a-zA-Z]+))?$/.exec(text);
  if (match === null)
    return refused(
      "is not of the form [[ADDRESS:]PUBLISHED:]CONTAINER[/PROTOCOL], such as 8080:80/tcp; an IPv6 address is in brackets",
    );
  const protocol = (match[3] ?? "tcp").toLowerCase();
  if (protocol !== "tcp" && protocol !== "udp") return refused("has a protocol other than tcp and udp");
  const container = parsePortNumber(match[2] ?? "");
  if (!container.ok) return refused("has a container port that is not between 1 and 65535");
  if (match[1] === undefined) return ok({ container: container.value, protocol });
  const published = parsePublishedPort(match[1]);
  if (!published.ok) return refused("has a published port that is not between 1 and 65535");
  const port = { container: container.value, published: published.value, protocol } as const;
  if (host === undefined) return ok(port);
  if (host === "private" || everyAddress.includes(host)) return ok({ ...port, public: host !== "private" });
  if (ownAddress.includes(host)) return ok({ ...port, local: true });
  const address = parseAddress(host);
  const hint = /^[a-z]+$/i.test(host) ? "; 0.0.0.0 makes a port public, and private makes it private" : "";
  return address.ok
    ? ok({ ...port, address: address.value })
    : refused(`names ${host}, which ${address.error}${hint}`);
}

/** Formats a port in the syntax that `parsePort` accepts. */
export function writtenPort(port: StatedPort): string {
  const { container, published, local, address, protocol } = port;
  const stated = port.public === undefined ? undefined : port.public ? "0.0.0.0" : "private";
  const outside = published === anyPort ? "auto" : published;
  const host = local === true ? "127.0.0.1" : address === undefined ? stated : formatHostAddress(address);
  return `${host === undefined ? "" : `${host}:`}${outside === undefined ? "" : `${outside}:`}${container}/${protocol}`;
}
