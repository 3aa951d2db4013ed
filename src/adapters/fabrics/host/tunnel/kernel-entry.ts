/**
 * What the tunnel has in the kernel's tables, as values that can be compared: two entries of one `key` take each
 * other's place. Addresses are written as `addressText` writes them.
 */
import type { Neighbour } from "../kernel/neighbours.ts";
import { tableMain, type Address, type Route, type RoutingRule } from "../kernel/routing.ts";

/**
 * One device for each family of the addresses at which machines are reached, for the kernel gives a device one of them; and one
 * for what is sent by WireGuard.
 */
export const tunnelLinks = { 4: "vx4", 6: "vx6", secured: "vxw" } as const;
export type TunnelLink = string;

/** A device that is made again keeps its name, and not its index. */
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

/** Of two entries with one key. */
export function isSame(one: KernelEntry | undefined, other: KernelEntry): boolean {
  if (one === undefined) return false;
  if (one.kind === "route" && other.kind === "route") return one.link === other.link && one.via === other.via;
  if ("mac" in one && "mac" in other) return one.mac === other.mac && one.address === other.address;
  return true;
}

/** For people, in the words of `ip` and `bridge`. */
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
