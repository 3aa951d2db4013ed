/** Reads and writes the tunnel's kernel entries in the fabric namespace. */
import { SystemCallError } from "../../../../linux/libc.ts";
import { deleteNeighbour, listNeighbours, replaceNeighbour } from "../kernel/neighbours.ts";
import type { NetlinkSocket } from "../../../../linux/network/netlink.ts";
import {
  addAddress,
  addRule,
  deleteAddress,
  deleteRoute,
  deleteRule,
  addIfMissing,
  listAddresses,
  listRoutes,
  listRules,
  replaceRoute,
  parseRoute,
} from "../../../../linux/network/routing.ts";
import { holdPreference } from "../holds/hold-routes.ts";
import { isGateRule } from "../rules/gate.ts";
import { describe, keyOf, type KernelEntry, type TunnelLink } from "./kernel-entry.ts";

/**
 * Preference of the kernel's default rule for the main table. All default routing rules have either
 * preference 0 or at least this one.
 */
const lastPreference = 32_766;
/** Link-local and multicast prefixes, which the kernel adds to each interface automatically. */
const linkLocal = /^(fe[89ab]\w|ff\w\w):/;

function isTunnelRule(preference: number): boolean {
  if (isGateRule(preference) || preference === holdPreference) return false;
  return preference > 0 && preference < lastPreference;
}

export class KernelTables {
  readonly #socket: NetlinkSocket;
  readonly #indexes = new Map<TunnelLink, number>();

  /** `socket` must be in the fabric namespace. */
  constructor(socket: NetlinkSocket) {
    this.#socket = socket;
  }

  /** Records a link's index, which changes when the device is recreated. */
  setLink(link: TunnelLink, index: number): void {
    this.#indexes.set(link, index);
  }

  /** Adds the entry, or replaces the one with the same key. */
  put(entry: KernelEntry): void {
    const socket = this.#socket;
    try {
      if (entry.kind === "rule") addIfMissing(() => addRule(socket, entry));
      else if (entry.kind === "address") addIfMissing(() => addAddress(socket, this.#numbered(entry)));
      else if (entry.kind === "route") replaceRoute(socket, this.#numbered(entry));
      else replaceNeighbour(socket, this.#numbered(entry));
    } catch (error) {
      // Users see this error in the network status, so name the link instead of giving its index.
      throw error instanceof SystemCallError
        ? new SystemCallError(`cannot add ${describe(entry)}`, error.errno)
        : error;
    }
  }

  /** Deletes an entry if it exists. */
  remove(entry: KernelEntry): void {
    const socket = this.#socket;
    if (entry.kind === "rule") deleteRule(socket, entry);
    else if (entry.kind === "address") deleteAddress(socket, this.#numbered(entry));
    else if (entry.kind === "route") deleteRoute(socket, this.#numbered(entry));
    else deleteNeighbour(socket, this.#numbered(entry));
  }

  /**
   * Returns, by key, all entries on the tunnel's devices, and all routing rules except the kernel's defaults
   * and those of the gate and the holds.
   */
  list(): ReadonlyMap<string, KernelEntry> {
    const socket = this.#socket;
    const names = new Map([...this.#indexes].map(([name, index]) => [index, name]));
    const found = new Map<string, KernelEntry>();
    const take = (entry: KernelEntry): void => void found.set(keyOf(entry), entry);
    for (const { address, link: index } of listAddresses(socket)) {
      const link = names.get(index);
      if (link !== undefined && !linkLocal.test(address)) take({ kind: "address", link, address });
    }
    for (const neighbour of listNeighbours(socket, [...names.keys()])) {
      const link = names.get(neighbour.link);
      if (link !== undefined) take({ ...neighbour, link });
    }
    for (const version of [4, 6] as const) {
      for (const listed of listRoutes(socket, version)) {
        const route = parseRoute(listed);
        const link = route && names.get(route.link);
        if (route !== undefined && link !== undefined && !linkLocal.test(route.to))
          take({ ...route, kind: "route", link });
      }
      for (const rule of listRules(socket, version))
        if (isTunnelRule(rule.preference)) take({ ...rule, kind: "rule" });
    }
    return found;
  }

  /**
   * Replaces the link name with its index. An unknown link gets 0, which the kernel rejects with ENODEV, as
   * for a deleted device.
   */
  #numbered<Entry extends { readonly link: TunnelLink }>({ link, ...entry }: Entry) {
    return { ...entry, link: this.#indexes.get(link) ?? 0 };
  }
}
