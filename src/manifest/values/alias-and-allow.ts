/** Parsers for the entries of `aliases` and `allow`. */
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { AliasPort, Caller, PortRange } from "../../model/network/reach.ts";
import { namePattern, parsePortNumber } from "./fields.ts";
import { protocols } from "../../model/network/protocol.ts";

/** Parses `NAMESPACE/NAME`, or `NAMESPACE/*` for a whole namespace. */
export function parseCaller(text: string): Outcome<Caller, string> {
  const [namespace = "", name, ...more] = text.split("/");
  const isRight = name !== undefined && more.length === 0 && namePattern.test(namespace);
  if (isRight && (name === "*" || namePattern.test(name))) return ok(text);
  return refused("is not of the form NAMESPACE/NAME or NAMESPACE/*, such as shop/web");
}

/** More permissive than a host name label, because applications also look up names such as `my_db`. */
const labelPattern = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/;
const aliasLengthMax = 253;

/** Parses an alias and converts it to lower case, because DNS is case-insensitive. */
export function parseAlias(text: string): Outcome<string, string> {
  const name = text.toLowerCase();
  if (name.length > aliasLengthMax) return refused(`is longer than ${aliasLengthMax} characters`);
  const labels = name.split(".");
  if (!labels.every((label) => labelPattern.test(label)))
    return refused("is not a valid DNS name: use letters, digits, _, - and dots between labels");
  return /^[\d.]+$/.test(name) ? refused("is a number or an IP address, not a name") : ok(name);
}

/** Parses an alias of one label, so that a replica's fully qualified name fits into a DNS name. */
export function parseSubdomain(text: string): Outcome<string, string> {
  return text.includes(".") ? refused("has a dot: use an alias of one label") : parseAlias(text);
}

/** Parses one port or two, with an optional protocol. Returns undefined for any other text. */
function parsePortPair(text: string, separator: ":" | "-"): PortRange | undefined {
  const [, one = "", between = separator, other = one, name = "tcp"] =
    /^(\d+)(?:([:-])(\d+))?(?:\/([a-z]+))?$/.exec(text.toLowerCase()) ?? [];
  const [first, last] = [parsePortNumber(one), parsePortNumber(other)];
  const protocol = protocols.find((known) => known === name);
  if (!first.ok || !last.ok || protocol === undefined || between !== separator) return undefined;
  return { first: first.value, last: last.value, protocol };
}

export function parseAliasPort(text: string): Outcome<AliasPort, string> {
  const pair = parsePortPair(text, ":");
  return pair === undefined
    ? refused("is not of the form PORT[:TARGET][/udp] with ports from 1 to 65535, such as 80:8080")
    : ok({ port: pair.first, target: pair.last, protocol: pair.protocol });
}

export function parsePortRange(text: string): Outcome<PortRange, string> {
  const range = parsePortPair(text, "-");
  if (range === undefined)
    return refused("is not of the form FIRST[-LAST][/udp] with ports from 1 to 65535, such as 8000-8100");
  return range.first <= range.last ? ok(range) : refused("ends before it starts: put the lower port first");
}
