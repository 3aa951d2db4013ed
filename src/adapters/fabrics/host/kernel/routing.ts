/**
 * Addresses, routes and rules of a network namespace, as values: the same value is made, found again in the kernel's
 * list, and removed (rtnetlink(7)).
 */
import { constants } from "node:os";
import { cString, SystemCallError } from "../../../../linux/libc.ts";
import { addressBytes, addressText } from "./addresses.ts";
import { attribute, findAttribute, netlinkFlag, netlinkType, uint32, type NetlinkSocket } from "./netlink.ts";

const familyV4 = 2;
const familyV6 = 10;
const families = { 4: familyV4, 6: familyV6 } as const;
const headerBytes = 16;
const addressHeaderBytes = 8;
/** Of rules, too. */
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
export const tableMain = 254;
export const tableLocal = 255;
/** What a route of IPv6 has that says nothing about it. */
const metricV6 = 1_024;
const noDuplicateDetection = 2;
const create = netlinkFlag.create | netlinkFlag.exclusive;
const { EACCES, EADDRNOTAVAIL, EEXIST, EHOSTUNREACH, EINVAL, ENETUNREACH, ENODEV, ENOENT, ESRCH } =
  constants.errno;

export interface Address {
  /** With the length of its network, such as `fe80::1/64`. */
  readonly address: string;
  /** Index of the interface. */
  readonly link: number;
}

export interface Route {
  /** Such as `10.208.4.0/23`; `0.0.0.0/0` and `::/0` are the default. */
  readonly to: string;
  /** Index of the interface; 0 for the types that lead to none. */
  readonly link: number;
  /** Next hop; one of IPv6 also leads to IPv4 addresses. */
  readonly via?: string;
  /** The next hop is on that link, whatever the other routes say. */
  readonly isOnLink?: true;
  /** What the machine's own packets have as their sender. */
  readonly source?: string;
  /**
   * `local`: the address is one of this namespace, when packets come by that link. `blackhole`: packets are dropped without a word.
   * `throw`: this table has no say.
   */
  readonly type?: keyof typeof routeTypes;
  /** The greater the later it is used. */
  readonly metric?: number;
  /** As a rule the main one, for `local` the local one. */
  readonly table?: number;
}

/** Where packets find their way that meet all its conditions. Without `table` and `goto` it is only a place to go to. */
export interface RoutingRule {
  readonly version: 4 | 6;
  /** Rules are asked in this order; the main table comes at 32766. */
  readonly preference: number;
  /** The packet's mark, in the bits of `mask`; without a mask, these bits are set. */
  readonly mark?: number;
  readonly mask?: number;
  /** The name of the interface that it came by; `lo` for what the namespace itself sends. */
  readonly arrivedBy?: string;
  /** Its sender is in this network. */
  readonly from?: string;
  readonly table?: number;
  /** The preference of a later rule. */
  readonly goto?: number;
}

export function addAddress(socket: NetlinkSocket, address: Address): void {
  socket.change(`add address ${address.address}`, netlinkType.newAddress, create, ...addressMessage(address));
}

/** Harmless when there is none. */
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

/** Of all links, in both families. */
export function listAddresses(socket: NetlinkSocket): readonly Address[] {
  const messages = socket.list("list addresses", netlinkType.getAddress, Buffer.alloc(addressHeaderBytes));
  return messages.flatMap((message) => {
    const from = headerBytes + addressHeaderBytes;
    // A point-to-point link has its own end in IFA_LOCAL; IPv6 knows only IFA_ADDRESS.
    const bytes = findAttribute(message, from, 2) ?? findAttribute(message, from, 1);
    if (bytes === undefined || familyOf(bytes) !== message.readUInt8(headerBytes)) return [];
    const address = `${addressText(bytes)}/${message.readUInt8(headerBytes + 1)}`;
    return { address, link: message.readInt32LE(headerBytes + 4) };
  });
}

/** Those of `listAddresses`, each as hexadecimal bytes. */
export function heldAddresses(socket: NetlinkSocket): ReadonlySet<string> {
  return new Set(listAddresses(socket).map(({ address }) => parsePrefix(address)[0].toString("hex")));
}

function addressMessage({ address, link }: Address): readonly Buffer[] {
  const [bytes, length] = parsePrefix(address);
  const header = Buffer.alloc(addressHeaderBytes);
  header.writeUInt8(familyOf(bytes), 0);
  header.writeUInt8(length, 1);
  // Addresses are computed and unique; a route that names one as its source must not wait for a search.
  header.writeUInt8(bytes.length === 16 ? noDuplicateDetection : 0, 2);
  header.writeUInt8(scopeUniverse, 3);
  header.writeUInt32LE(link, 4);
  return [header, attribute(2, bytes), attribute(1, bytes)];
}

/** Throws when there is one to the same place with the same metric: another's is not taken over. */
export function addRoute(socket: NetlinkSocket, route: Route, flags: number = create): void {
  socket.change(`add route ${textOf(route)}`, netlinkType.newRoute, flags, ...routeMessage(route));
}

export function replaceRoute(socket: NetlinkSocket, route: Route): void {
  addRoute(socket, route, netlinkFlag.create | netlinkFlag.replace);
}

/** Whoever made it. Harmless when there is none. */
export function deleteRoute(socket: NetlinkSocket, route: Route): void {
  const [header, ...attributes] = routeMessage(route);
  header.writeUInt8(protocolAny, 5);
  header.writeUInt8(scopeAny, 6);
  ignoringGone(() =>
    socket.change(`delete route ${textOf(route)}`, netlinkType.deleteRoute, 0, header, ...attributes),
  );
}

/** All routes of a family by a link, or all there are, in all tables. */
export function listRoutes(socket: NetlinkSocket, version: 4 | 6, link?: number): readonly ListedRoute[] {
  // The kernel heeds it only where a socket was told to be exact (`NetlinkSocket.beExact`).
  const ofLink = link === undefined ? [] : [attribute(4, uint32(link))];
  return socket
    .list("list routes", netlinkType.getRoute, headerOf(families[version]), ...ofLink)
    .filter((message) => link === undefined || numberIn(message, 4) === link);
}

/** A message of the kernel: `routeIn` reads it. */
export type ListedRoute = Buffer;

/** Not one that the kernel made by itself, nor one that a person made by `ip`. */
export function isOurs(listed: ListedRoute): boolean {
  return listed.readUInt8(headerBytes + 5) === protocolStatic;
}

/** Where it leads, and how. Undefined for one that the kernel made for an address: it comes and goes with that. */
export function routeIn(
  listed: ListedRoute,
): (Route & { readonly table: number; readonly metric: number }) | undefined {
  if (listed.readUInt8(headerBytes + 5) === protocolKernel) return undefined;
  const to = valueIn(listed, 1) ?? Buffer.alloc(listed.readUInt8(headerBytes) === familyV4 ? 4 : 16);
  const via = valueIn(listed, 5);
  return {
    to: `${addressText(to)}/${listed.readUInt8(headerBytes + 1)}`,
    link: numberIn(listed, 4) ?? 0,
    table: numberIn(listed, 15) ?? tableMain,
    metric: numberIn(listed, 6) ?? 0,
    ...(via === undefined ? {} : { via: addressText(via) }),
  };
}

export function deleteListedRoute(socket: NetlinkSocket, listed: ListedRoute): void {
  ignoringGone(() =>
    socket.change("delete a route", netlinkType.deleteRoute, 0, listed.subarray(headerBytes)),
  );
}

/** What makes a route another one: family, type, table, destination, metric, link, next hop. */
export function listedKey(listed: ListedRoute): string {
  const at = (offset: number): number => listed.readUInt8(headerBytes + offset);
  const table = numberIn(listed, 15) ?? at(4);
  const metric = numberIn(listed, 6) ?? (at(0) === familyV6 ? metricV6 : 0);
  const via = valueIn(listed, 5) ?? valueIn(listed, 18)?.subarray(2);
  const to = valueIn(listed, 1)?.toString("hex") ?? "";
  return [at(0), at(7), table, `${to}/${at(1)}`, metric, numberIn(listed, 4), via?.toString("hex")].join(" ");
}

/** The key that it has once it is listed. */
export function routeKey(route: Route): string {
  return listedKey(Buffer.concat([Buffer.alloc(headerBytes), ...routeMessage(route)]));
}

export interface FoundRoute {
  /** Index of the interface. */
  readonly link: number;
  /** The address is one of this namespace. */
  readonly isLocal: boolean;
  /** The sender of packets that go there. */
  readonly source: Buffer | undefined;
  /** Where the kernel has learned of a bound on the way. */
  readonly mtuBytes: number | undefined;
}

/** Where the kernel would send a packet; undefined when there is no way. */
export function findRoute(socket: NetlinkSocket, address: Buffer): FoundRoute | undefined {
  const question = [headerOf(familyOf(address), address.length * 8), attribute(1, address)];
  const route = ignoring([ENETUNREACH, EHOSTUNREACH, EACCES, EINVAL], () =>
    socket.ask("ask for a route", netlinkType.getRoute, ...question),
  );
  const link = route && numberIn(route, 4);
  if (route === undefined || link === undefined) return undefined;
  const metrics = valueIn(route, 8);
  const mtuBytes = metrics && findAttribute(metrics, 0, 2)?.readUInt32LE(0);
  return {
    link,
    isLocal: route.readUInt8(headerBytes + 7) === routeTypes.local,
    source: valueIn(route, 7),
    mtuBytes,
  };
}

export function addRule(socket: NetlinkSocket, rule: RoutingRule): void {
  socket.change(`add rule ${rule.preference}`, netlinkType.newRule, create, ...ruleMessage(rule));
}

/** Harmless when there is none. */
export function deleteRule(socket: NetlinkSocket, rule: RoutingRule): void {
  ignoringGone(() =>
    socket.change(`delete rule ${rule.preference}`, netlinkType.deleteRule, 0, ...ruleMessage(rule)),
  );
}

/** Those that name a table, go to another or do nothing; of their conditions, only the mark is read. */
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

/** Makes sure of something that is added; whether it was missing. */
export function isAdded(add: () => void): boolean {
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
  const { link, via, source, type = "unicast", metric } = route;
  const table = route.table ?? (type === "local" ? tableLocal : tableMain);
  const [to, length] = parsePrefix(route.to);
  const isV6 = to.length === 16;
  const header = headerOf(familyOf(to), length);
  // Greater ones are in an attribute.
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
    attribute(15, uint32(table)),
  ];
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

/** Of a route or a rule; `length` is that of the destination's prefix. */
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

/** For a deletion, which may find gone what it is about. */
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
