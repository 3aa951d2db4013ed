/**
 * The tunnel's kernel entries (addresses, routes, rules, neighbour and FDB entries) as comparable values.
 * Entries with the same key replace each other. Addresses are in the format of `addressText`.
 */
import type { Neighbour } from "../kernel/neighbours.ts";
import { tableMain, type Address, type Route, type RoutingRule } from "../../../../linux/network/routing.ts";

/**
 * The VXLAN devices: one for each underlay address family, because a device supports only one, and one for
 * traffic over WireGuard. `fragmenting` runs over IPv4 inside one of the others, on a path with a small MTU.
 */
export const tunnelLinks = { 4: "vx4", 6: "vx6", secured: "vxw", fragmenting: "vxf" } as const;
export type TunnelLink = string;

/** Entries refer to links by name, because a recreated device gets a new index. */
type ByName<Value> = Omit<Value, "link"> & { readonly link: TunnelLink };

export type KernelEntry =
  | (ByName<Address> & { readonly kind: "address" })
  | (ByName<Route> & { readonly kind: "route"; readonly table: number; readonly metric: number })
  | (RoutingRule & { readonly kind: "rule" })
  | ByName<Neighbour>;

export function keyOf(entry: KernelEntry): string {
  switch (entry.kind) {
    case "address":
    case "neighbour":
      return describe(entry);
    case "forwarding":
      return `forwarding ${entry.link} ${entry.mac}`;
    case "route":
      return `route ${entry.to} ${entry.table} ${entry.metric}`;
    case "rule": {
      const { version, preference, mark = 0, mask = mark, table, goto } = entry;
      return `rule ${version} ${preference} ${mark}/${mask} ${table} ${goto}`;
    }
  }
}

/** Compares two entries that have the same key. */
export function isSame(one: KernelEntry | undefined, other: KernelEntry): boolean {
  if (one === undefined) return false;
  if (one.kind === "route" && other.kind === "route")
    return one.link === other.link && one.via === other.via && one.mtuBytes === other.mtuBytes;
  if ("mac" in one && "mac" in other) return one.mac === other.mac && one.address === other.address;
  return true;
}

/** Returns a human-readable description, in the terms of `ip` and `bridge`. */
export function describe(entry: KernelEntry): string {
  switch (entry.kind) {
    case "address":
    case "neighbour":
      return `${entry.kind} ${entry.address.split("/")[0]} of ${entry.link}`;
    case "forwarding":
      return `forwarding entry of ${entry.link} to ${entry.address}`;
    case "route":
      return `route to ${entry.to}${entry.table === tableMain ? "" : ` in table ${entry.table}`}`;
    case "rule":
      return `rule ${entry.preference} of IPv${entry.version}`;
  }
}
