/** Writes and reads the tunnel's entries in the tables of the fabric's namespace. */
import { SystemCallError } from "../../../../linux/libc.ts";
import { deleteNeighbour, listNeighbours, replaceNeighbour } from "../kernel/neighbours.ts";
import type { NetlinkSocket } from "../kernel/netlink.ts";
import {
  addAddress,
  addRule,
  deleteAddress,
  deleteRoute,
  deleteRule,
  isAdded,
  listAddresses,
  listRoutes,
  listRules,
  replaceRoute,
  routeIn,
} from "../kernel/routing.ts";
import { isOfGate } from "../rules/gate.ts";
import { describe, keyOf, type KernelEntry, type TunnelLink } from "./kernel-entry.ts";

/** From here on, and at 0, are the kernel's own rules. */
const lastPreference = 32_766;
/** The kernel gives each interface such addresses and routes by itself. */
const linkLocal = /^(fe[89ab]\w|ff\w\w):/;

export class KernelTables {
  readonly #socket: NetlinkSocket;
  readonly #indexes = new Map<TunnelLink, number>();

  /** `socket` is in the fabric's namespace. */
  constructor(socket: NetlinkSocket) {
    this.#socket = socket;
  }

  /** A device that was made again has another number. */
  setLink(link: TunnelLink, index: number): void {
    this.#indexes.set(link, index);
  }

  /** Adds the entry, or puts it in place of the one of its key. */
  put(entry: KernelEntry): void {
    const socket = this.#socket;
    try {
      if (entry.kind === "rule") isAdded(() => addRule(socket, entry));
      else if (entry.kind === "address") isAdded(() => addAddress(socket, this.#numbered(entry)));
      else if (entry.kind === "route") replaceRoute(socket, this.#numbered(entry));
      else replaceNeighbour(socket, this.#numbered(entry));
    } catch (error) {
      // People read it in the state of the network, and know a link by its name.
      throw error instanceof SystemCallError
        ? new SystemCallError(`add ${describe(entry)}`, error.errno)
        : error;
    }
  }

  /** Harmless when there is none. */
  remove(entry: KernelEntry): void {
    const socket = this.#socket;
    if (entry.kind === "rule") deleteRule(socket, entry);
    else if (entry.kind === "address") deleteAddress(socket, this.#numbered(entry));
    else if (entry.kind === "route") deleteRoute(socket, this.#numbered(entry));
    else deleteNeighbour(socket, this.#numbered(entry));
  }

  /** All there are on the tunnel's devices, and all rules but the kernel's own and the gate's; by their keys. */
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
        const route = routeIn(listed);
        const link = route && names.get(route.link);
        if (route !== undefined && link !== undefined && !linkLocal.test(route.to))
          take({ ...route, kind: "route", link });
      }
      for (const rule of listRules(socket, version))
        if (rule.preference > 0 && rule.preference < lastPreference && !isOfGate(rule.preference))
          take({ ...rule, kind: "rule" });
    }
    return found;
  }

  /** No device has the number 0: the kernel refuses it by ENODEV, as it does when the device is gone. */
  #numbered<Entry extends { readonly link: TunnelLink }>({ link, ...entry }: Entry) {
    return { ...entry, link: this.#indexes.get(link) ?? 0 };
  }
}
