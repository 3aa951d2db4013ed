/**
 * Addresses, routes and routing rules of a network namespace (rtnetlink(7)). The same plain value is used to
 * add an object, find it in a dump and delete it.
 */
import { constants } from "node:os";
import { cString, SystemCallError } from "../libc.ts";
import { addressBytes, addressText } from "./addresses.ts";
import { attribute, findAttribute, netlinkFlag, netlinkType, uint32, type NetlinkSocket } from "./netlink.ts";
import { floatingLifetimeSecondsMax } from "../../model/network/floating-ip.ts";

const familyV4 = 2;
const familyV6 = 10;
const families = { 4: familyV4, 6: familyV6 } as const;
const headerBytes = 16;
const addressHeaderBytes = 8;
/** Size of a route message's header. A rule message's header has the same size. */
const routeHeaderBytes = 12;
const scopeUniverse = 0;
const scopeLink = 253;
const scopeHost = 254;
const scopeAny = 255;
const protocolAny = 0;
const protocolKernel = 2;
const protocolStatic = 4;
const routeTypes = { unicast: 1, local: 2, blackhole: 6, throw: 9 } as const;
const ruleActions = { table: 1, goto: 2, nothing: 3 } as const;
const onLink = 4;
const cloned = 0x200;
export const tableMain = 254;
export const tableLocal = 255;
/** Default metric of IPv6 routes. */
const metricV6 = 1_024;
const noDuplicateDetection = 2;
/** IFA_F_SECONDARY, which means IFA_F_TEMPORARY for IPv6, and IFA_F_DEPRECATED. */
const secondaryOrDeprecated = 0x01 | 0x20;
const noPrefixRoute = 0x200;
const addressAttribute = { lifetimes: 6, flags: 8 } as const;
const create = netlinkFlag.create | netlinkFlag.exclusive;
const { EACCES, EADDRNOTAVAIL, EEXIST, EHOSTUNREACH, EINVAL, ENETUNREACH, ENODEV, ENOENT, ESRCH } =
  constants.errno;

export interface Address {
  /** Address with prefix length, such as `fe80::1/64`. */
  readonly address: string;
  /** Index of the interface. */
  readonly link: number;
}

export interface Route {
  /** Destination, such as `10.208.4.0/23`. The default routes are `0.0.0.0/0` and `::/0`. */
  readonly to: string;
  /** Interface index, or 0 for route types without an interface. */
  readonly link: number;
  /** Next hop. An IPv4 route may have an IPv6 next hop. */
  readonly via?: string;
  /** Treats the next hop as on-link, regardless of other routes. */
  readonly isOnLink?: true;
  /** Preferred source address for locally generated packets. */
  readonly source?: string;
  /**
   * `local` delivers packets that arrive on `link` to this namespace. `blackhole` drops packets silently.
   * `throw` continues with the next routing rule.
   */
  readonly type?: keyof typeof routeTypes;
  /** Routes with a lower metric are preferred. */
  readonly metric?: number;
  /** Overrides the MTU of the link. */
  readonly mtuBytes?: number | undefined;
  /** Defaults to the main table, or to the local table for type `local`. */
  readonly table?: number;
}

/**
 * A policy routing rule, which applies to packets that meet all its conditions. A rule with neither `table`
 * nor `goto` is a no-op that serves as a goto target.
 */
export interface RoutingRule {
  readonly version: 4 | 6;
  /** Rules are evaluated in ascending order. The main table's rule has 32766. */
  readonly preference: number;
  /** Matches the fwmark under `mask`. Without `mask`, matches if all bits of `mark` are set. */
  readonly mark?: number;
  readonly mask?: number;
  /** Name of the incoming interface, or `lo` for locally generated packets. */
  readonly arrivedBy?: string;
  /** Source prefix. */
  readonly from?: string;
  readonly table?: number;
  /** Preference of the later rule to jump to. */
  readonly goto?: number;
}

export function addAddress(socket: NetlinkSocket, address: Address): void {
  socket.change(`add address ${address.address}`, netlinkType.newAddress, create, ...addressMessage(address));
}

/**
 * Adds or renews a /32 or /128 address that expires. The kernel does not select the address as a source: it has
 * no subnet, and its preferred lifetime of 0 makes it deprecated (RFC 6724, rule 3).
 */
export function renewFloatingAddress(socket: NetlinkSocket, address: Address, lifetimeSeconds: number): void {
  socket.change(
    `add address ${address.address}`,
    netlinkType.newAddress,
    netlinkFlag.create | netlinkFlag.replace,
    ...addressMessage(address),
    attribute(addressAttribute.lifetimes, uint32(0), uint32(lifetimeSeconds), Buffer.alloc(8)),
    attribute(addressAttribute.flags, uint32(noDuplicateDetection | noPrefixRoute)),
  );
}

/** Returns whether a netlink message lists an address from `renewFloatingAddress`. */
export function isFloatingAddress(message: Buffer): boolean {
  if (message.readUInt16LE(4) !== netlinkType.newAddress) return false;
  const lifetimes = findAttribute(message, headerBytes + addressHeaderBytes, addressAttribute.lifetimes);
  return lifetimes?.readUInt32LE(0) === 0 && lifetimes.readUInt32LE(4) <= floatingLifetimeSecondsMax;
}

/** Returns whether a netlink message lists a secondary IPv4 address, or a temporary or deprecated address. */
export function isSecondaryAddress(message: Buffer): boolean {
  return (message.readUInt8(headerBytes + 2) & secondaryOrDeprecated) !== 0;
}

/** Returns whether a netlink message lists a temporary IPv6 address (IFA_F_TEMPORARY), which the kernel rotates. */
export function isTemporaryAddress(message: Buffer): boolean {
  return localAddressIn(message)?.length === 16 && (message.readUInt8(headerBytes + 2) & 0x01) !== 0;
}

/** Deletes an address if it exists. */
export function deleteAddress(socket: NetlinkSocket, address: Address): void {
  ignoringGone(() =>
    socket.change(
      `delete address ${address.address}`,
      netlinkType.deleteAddress,
      0,
      ...addressMessage(address),
    ),
  );
}

/** Returns the IPv4 and IPv6 addresses of all links. */
export function listAddresses(
  socket: NetlinkSocket,
  isWanted: (message: Buffer) => boolean = () => true,
): readonly Address[] {
  const messages = dumpAddresses(socket);
  return messages.filter(isWanted).flatMap((message) => {
    const bytes = localAddressIn(message);
    if (bytes === undefined) return [];
    const address = `${addressText(bytes)}/${message.readUInt8(headerBytes + 1)}`;
    return { address, link: message.readInt32LE(headerBytes + 4) };
  });
}

/** Returns the addresses from `listAddresses` as hexadecimal bytes. */
export function heldAddresses(socket: NetlinkSocket): ReadonlySet<string> {
  return new Set(dumpAddresses(socket).flatMap((message) => localAddressIn(message)?.toString("hex") ?? []));
}

function dumpAddresses(socket: NetlinkSocket): readonly Buffer[] {
  return socket.list("list addresses", netlinkType.getAddress, Buffer.alloc(addressHeaderBytes));
}

function localAddressIn(message: Buffer): Buffer | undefined {
  const from = headerBytes + addressHeaderBytes;
  // On a point-to-point link, the local address is in IFA_LOCAL. IPv6 has only IFA_ADDRESS.
  const bytes = findAttribute(message, from, 2) ?? findAttribute(message, from, 1);
  return bytes !== undefined && familyOf(bytes) === message.readUInt8(headerBytes) ? bytes : undefined;
}

function addressMessage({ address, link }: Address): readonly Buffer[] {
  const [bytes, length] = parsePrefix(address);
  const header = Buffer.alloc(addressHeaderBytes);
  header.writeUInt8(familyOf(bytes), 0);
  header.writeUInt8(length, 1);
  // Skip duplicate address detection: addresses are computed and unique, and a route must be able to use one
  // as its source immediately.
  header.writeUInt8(bytes.length === 16 ? noDuplicateDetection : 0, 2);
  header.writeUInt8(scopeUniverse, 3);
  header.writeUInt32LE(link, 4);
  return [header, attribute(2, bytes), attribute(1, bytes)];
}

/**
 * Adds a route. By default, throws if a route with the same destination and metric exists, so that a foreign
 * route is never replaced.
 */
export function addRoute(socket: NetlinkSocket, route: Route, flags: number = create): void {
  socket.change(`add route ${textOf(route)}`, netlinkType.newRoute, flags, ...routeMessage(route));
}

export function replaceRoute(socket: NetlinkSocket, route: Route): void {
  addRoute(socket, route, netlinkFlag.create | netlinkFlag.replace);
}

/** Deletes a route if it exists, regardless of its creator. */
export function deleteRoute(socket: NetlinkSocket, route: Route): void {
  const [header, ...attributes] = routeMessage(route);
  header.writeUInt8(protocolAny, 5);
  header.writeUInt8(scopeAny, 6);
  ignoringGone(() =>
    socket.change(`delete route ${textOf(route)}`, netlinkType.deleteRoute, 0, header, ...attributes),
  );
}

/** Returns the routes of one family in all tables, optionally only for one link. */
export function listRoutes(socket: NetlinkSocket, version: 4 | 6, link?: number): readonly ListedRoute[] {
  // The kernel applies this filter only with strict checking (`NetlinkSocket.enableStrictCheck`).
  const ofLink = link === undefined ? [] : [attribute(4, uint32(link))];
  return socket
    .list("list routes", netlinkType.getRoute, headerOf(families[version]), ...ofLink)
    .filter((message) => link === undefined || numberIn(message, 4) === link);
}

/** A route message from the kernel. `parseRoute` parses it. */
export type ListedRoute = Buffer;

/**
 * Returns true if the route has protocol `static`, as Muster's routes do. Routes added by the kernel or, by
 * default, with `ip` have other protocols.
 */
export function isOurs(listed: ListedRoute): boolean {
  return listed.readUInt8(headerBytes + 5) === protocolStatic;
}

/** Parses a route message. Returns undefined for the kernel's own routes: for an address, or a cached path MTU. */
export function parseRoute(
  listed: ListedRoute,
): (Route & { readonly table: number; readonly metric: number }) | undefined {
  if (listed.readUInt8(headerBytes + 5) === protocolKernel) return undefined;
  if ((listed.readUInt32LE(headerBytes + 8) & cloned) !== 0) return undefined;
  const to = valueIn(listed, 1) ?? Buffer.alloc(listed.readUInt8(headerBytes) === familyV4 ? 4 : 16);
  const via = valueIn(listed, 5);
  return {
    to: `${addressText(to)}/${listed.readUInt8(headerBytes + 1)}`,
    link: numberIn(listed, 4) ?? 0,
    table: numberIn(listed, 15) ?? tableMain,
    metric: numberIn(listed, 6) ?? 0,
    mtuBytes: mtuIn(listed),
    ...(via === undefined ? {} : { via: addressText(via) }),
  };
}

export function deleteListedRoute(socket: NetlinkSocket, listed: ListedRoute): void {
  ignoringGone(() =>
    socket.change("delete a route", netlinkType.deleteRoute, 0, listed.subarray(headerBytes)),
  );
}

/**
 * Returns a route's identity: family, type, table, destination, metric, link, next hop and preferred source. When
 * an IPv6 address is deleted, the kernel keeps the routes that had it as their source, but clears that field.
 */
export function listedKey(listed: ListedRoute): string {
  const at = (offset: number): number => listed.readUInt8(headerBytes + offset);
  const table = numberIn(listed, 15) ?? at(4);
  const metric = numberIn(listed, 6) ?? (at(0) === familyV6 ? metricV6 : 0);
  const via = valueIn(listed, 5) ?? valueIn(listed, 18)?.subarray(2);
  const to = valueIn(listed, 1)?.toString("hex") ?? "";
  const path = [numberIn(listed, 4), via?.toString("hex"), valueIn(listed, 7)?.toString("hex")];
  return [at(0), at(7), table, `${to}/${at(1)}`, metric, ...path].join(" ");
}

/** Returns the key that `listedKey` gives this route once it is installed. */
export function routeKey(route: Route): string {
  return listedKey(Buffer.concat([Buffer.alloc(headerBytes), ...routeMessage(route)]));
}

export interface FoundRoute {
  /** Index of the interface. */
  readonly link: number;
  /** True if the address is local to this namespace. */
  readonly isLocal: boolean;
  /** Source address for packets on this route. */
  readonly source: Buffer | undefined;
  /** Path MTU, if the kernel has learned one. */
  readonly mtuBytes: number | undefined;
}

/** Looks up the route to an address, like `ip route get`. Returns undefined if it is unreachable. */
export function findRoute(socket: NetlinkSocket, address: Buffer): FoundRoute | undefined {
  const request = [headerOf(familyOf(address), address.length * 8), attribute(1, address)];
  const route = ignoring([ENETUNREACH, EHOSTUNREACH, EACCES, EINVAL], () =>
    socket.query("look up a route", netlinkType.getRoute, ...request),
  );
  const link = route && numberIn(route, 4);
  if (route === undefined || link === undefined) return undefined;
  return {
    link,
    isLocal: route.readUInt8(headerBytes + 7) === routeTypes.local,
    source: valueIn(route, 7),
    mtuBytes: mtuIn(route),
  };
}

export function addRule(socket: NetlinkSocket, rule: RoutingRule): void {
  socket.change(`add rule ${rule.preference}`, netlinkType.newRule, create, ...ruleMessage(rule));
}

/** Deletes a rule if it exists. */
export function deleteRule(socket: NetlinkSocket, rule: RoutingRule): void {
  ignoringGone(() =>
    socket.change(`delete rule ${rule.preference}`, netlinkType.deleteRule, 0, ...ruleMessage(rule)),
  );
}

/** Returns the lookup, goto and no-op rules. The only condition that is parsed is the mark. */
export function listRules(socket: NetlinkSocket, version: 4 | 6): readonly RoutingRule[] {
  return socket.list("list rules", netlinkType.getRule, headerOf(families[version])).flatMap((message) => {
    const number = (type: number): number => numberIn(message, type) ?? 0;
    const rule = { version, preference: number(6), mark: number(10), mask: number(16) };
    const action = message.readUInt8(headerBytes + 7);
    if (action === ruleActions.table) return { ...rule, table: number(15) };
    if (action === ruleActions.goto) return { ...rule, goto: number(4) };
    return action === ruleActions.nothing ? rule : [];
  });
}

/** Calls `add`, ignoring EEXIST. Returns true if the object was missing. */
export function addIfMissing(add: () => void): boolean {
  const isNew = ignoring([EEXIST], () => {
    add();
    return true;
  });
  return isNew === true;
}

function textOf({ to, via }: Route): string {
  return via === undefined ? to : `${to} via ${via}`;
}

function routeMessage(route: Route): readonly [Buffer, ...Buffer[]] {
  const { link, via, source, type = "unicast", metric, mtuBytes } = route;
  const table = route.table ?? (type === "local" ? tableLocal : tableMain);
  const [to, length] = parsePrefix(route.to);
  const isV6 = to.length === 16;
  const header = headerOf(familyOf(to), length);
  // Table IDs above 255 fit only in the attribute.
  header.writeUInt8(table < 256 ? table : 0, 4);
  header.writeUInt8(protocolStatic, 5);
  const scopeV4 = type === "local" ? scopeHost : via === undefined ? scopeLink : scopeUniverse;
  header.writeUInt8(isV6 ? scopeUniverse : scopeV4, 6);
  header.writeUInt8(routeTypes[type], 7);
  header.writeUInt32LE(route.isOnLink === true ? onLink : 0, 8);
  return [
    header,
    ...(length === 0 ? [] : [attribute(1, to)]),
    ...(link === 0 ? [] : [attribute(4, uint32(link))]),
    ...(via === undefined ? [] : [nextHop(via, isV6)]),
    ...(source === undefined ? [] : [attribute(7, addressBytes(source))]),
    ...(metric === undefined ? [] : [attribute(6, uint32(metric))]),
    ...(mtuBytes === undefined ? [] : [attribute(8, attribute(2, uint32(mtuBytes)))]),
    attribute(15, uint32(table)),
  ];
}

function mtuIn(route: Buffer): number | undefined {
  const metrics = valueIn(route, 8);
  return metrics && findAttribute(metrics, 0, 2)?.readUInt32LE(0);
}

function nextHop(via: string, isV6: boolean): Buffer {
  const bytes = addressBytes(via);
  if ((bytes.length === 16) === isV6) return attribute(5, bytes);
  return attribute(18, Buffer.from([familyOf(bytes), 0]), bytes);
}

function valueIn(message: Buffer, type: number): Buffer | undefined {
  return findAttribute(message, headerBytes + routeHeaderBytes, type);
}

function numberIn(message: Buffer, type: number): number | undefined {
  return valueIn(message, type)?.readUInt32LE(0);
}

/** Builds a route or rule header. `length` is the destination prefix length. */
function headerOf(family: number, length = 0): Buffer {
  const header = Buffer.alloc(routeHeaderBytes);
  header.writeUInt8(family, 0);
  header.writeUInt8(length, 1);
  return header;
}

function ruleMessage(rule: RoutingRule): readonly Buffer[] {
  const { version, preference, mark, arrivedBy, table, goto } = rule;
  const [from, length = 0] = rule.from === undefined ? [] : parsePrefix(rule.from);
  const header = headerOf(families[version]);
  header.writeUInt8(length, 2);
  header.writeUInt8(ruleActions[table !== undefined ? "table" : goto !== undefined ? "goto" : "nothing"], 7);
  return [
    header,
    attribute(6, uint32(preference)),
    ...(mark === undefined ? [] : [attribute(10, uint32(mark)), attribute(16, uint32(rule.mask ?? mark))]),
    ...(arrivedBy === undefined ? [] : [attribute(3, cString(arrivedBy))]),
    ...(from === undefined ? [] : [attribute(2, from)]),
    ...(table === undefined ? [] : [attribute(15, uint32(table))]),
    ...(goto === undefined ? [] : [attribute(4, uint32(goto))]),
  ];
}

function parsePrefix(text: string): readonly [Buffer, number] {
  const [address = "", length = ""] = text.split("/");
  return [addressBytes(address), Number(length)];
}

export function familyOf(address: Buffer): number {
  return address.length === 16 ? familyV6 : familyV4;
}

/** Calls `remove`, ignoring errors that mean the object is already gone. */
export function ignoringGone(remove: () => void): void {
  ignoring([ESRCH, ENOENT, ENODEV, EADDRNOTAVAIL], remove);
}

function ignoring<T>(numbers: readonly number[], call: () => T): T | undefined {
  try {
    return call();
  } catch (error) {
    if (error instanceof SystemCallError && numbers.includes(error.errno)) return undefined;
    throw error;
  }
}
