/**
 * The set and map elements of one nftables table, managed through netlink. A change is one kernel
 * transaction, and its cost does not depend on the table's size. The desired state is kept in memory, so
 * external changes can be detected and undone.
 */
import { cString } from "../../../../linux/libc.ts";
import {
  attribute,
  type NetlinkRequest,
  type NetlinkSocket,
  netlinkFlag,
} from "../../../../linux/network/netlink.ts";

const newElement = (10 << 8) | 12;
const getElement = (10 << 8) | 13;
const deleteElement = (10 << 8) | 14;
const familyInet = Buffer.from([1, 0, 0, 0]);
const headerBytes = 16 + 4;
const nested = 0x8000;
/** An attribute length has 16 bits, and the largest element (IPv6 to IPv6) takes 64 bytes. */
const elementsPerRequest = 900;
/** NFTA_SET_ELEM_KEY_END. */
const keyEnd = 10;
/** A send must fit in the socket buffer, which is about 200 KiB by default. */
const requestsPerTransaction = 3;

/**
 * Keys and values are hexadecimal kernel bytes. An undefined value deletes the element. Values are empty in
 * sets that are not maps. In a set of concatenated intervals, a key is `FIRST-LAST`.
 */
export interface ElementChange {
  readonly set: string;
  readonly key: string;
  readonly value: string | undefined;
}

/** Returns the changes that replace the elements with the keys `before` by `wanted`. */
export function changesTo(
  set: string,
  wanted: ReadonlyMap<string, string>,
  before: Iterable<string> = [],
): readonly ElementChange[] {
  return [...new Set([...before, ...wanted.keys()])].map((key) => ({ set, key, value: wanted.get(key) }));
}

interface Changed {
  readonly elements: number;
  readonly transactions: number;
}

export class ManagedElements {
  readonly #socket: NetlinkSocket;
  readonly #table: Buffer;
  readonly #sets: ReadonlyMap<string, Map<string, string>>;

  constructor(socket: NetlinkSocket, options: { readonly table: string; readonly sets: readonly string[] }) {
    this.#socket = socket;
    this.#table = attribute(1, cString(options.table));
    this.#sets = new Map(options.sets.map((set) => [set, new Map()]));
  }

  /** Returns the desired elements of a set. */
  of(set: string): ReadonlyMap<string, string> {
    const elements = this.#sets.get(set);
    if (elements === undefined) throw new Error(`the nftables table has no set ${set}`);
    return elements;
  }

  /** Adds the elements that a previous agent run left in the kernel to the desired state. */
  adopt(): void {
    for (const [set, wanted] of this.#sets)
      for (const [key, value] of this.list(set)) if (!wanted.has(key)) wanted.set(key, value);
  }

  clear(): void {
    for (const wanted of this.#sets.values()) wanted.clear();
  }

  /** Applies changes, skipping no-ops. The desired state is updated even if the kernel rejects them. */
  change(what: string, changes: readonly ElementChange[]): Changed {
    const due = changes.filter(({ set, key, value }) => this.of(set).get(key) !== value);
    const replaced = due.filter(({ set, key }) => this.of(set).has(key));
    for (const { set, key, value } of due) {
      if (value === undefined) this.#sets.get(set)?.delete(key);
      else this.#sets.get(set)?.set(key, value);
    }
    return this.#send(what, due, replaced);
  }

  /** Updates the kernel to match the desired state. */
  restore(): Changed {
    const due: ElementChange[] = [];
    const replaced: ElementChange[] = [];
    for (const [set, wanted] of this.#sets) {
      const found = this.list(set);
      for (const key of new Set([...wanted.keys(), ...found.keys()])) {
        const value = wanted.get(key);
        if (found.get(key) === value) continue;
        due.push({ set, key, value });
        if (found.has(key)) replaced.push({ set, key, value });
      }
    }
    return this.#send("restore set elements", due, replaced);
  }

  /**
   * Sends changes to the kernel. `replaced` lists the changes in `due` whose keys the kernel already has. Up
   * to `elementsPerRequest` changes are applied atomically.
   */
  #send(what: string, due: readonly ElementChange[], replaced: readonly ElementChange[]): Changed {
    const added = due.filter(({ value }) => value !== undefined);
    const requests = [...this.#requests(deleteElement, replaced), ...this.#requests(newElement, added)];
    // Larger batches are split into several transactions. Such batches occur only at startup or in a repair,
    // where atomicity does not matter.
    const isOne = due.length <= elementsPerRequest;
    const size = isOne ? Math.max(requests.length, 1) : requestsPerTransaction;
    let transactions = 0;
    for (let at = 0; at < requests.length; at += size, transactions += 1)
      this.#socket.transact(what, requests.slice(at, at + size));
    return { elements: due.length, transactions };
  }

  #requests(type: number, changes: readonly ElementChange[]): NetlinkRequest[] {
    const requests: NetlinkRequest[] = [];
    for (const [set, own] of Map.groupBy(changes, (change) => change.set)) {
      for (let at = 0; at < own.length; at += elementsPerRequest) {
        const elements = own.slice(at, at + elementsPerRequest).map(({ key, value }) => {
          const data =
            type === deleteElement || value === undefined || value === "" ? [] : [valueOf(2, value)];
          const keys = key.split("-").map((hex, index) => valueOf(index === 0 ? 1 : keyEnd, hex));
          return attribute(1 | nested, ...keys, ...data);
        });
        const body = [
          familyInet,
          this.#table,
          attribute(2, cString(set)),
          attribute(3 | nested, ...elements),
        ];
        requests.push({ type, flags: type === newElement ? netlinkFlag.create : 0, body });
      }
    }
    return requests;
  }

  /** Reads a set's current elements from the kernel. */
  list(set: string): Map<string, string> {
    const name = attribute(2, cString(set));
    const found = new Map<string, string>();
    const what = `list elements of ${set}`;
    for (const page of this.#socket.pages(what, getElement, familyInet, this.#table, name))
      for (const message of page) readElements(message, found);
    return found;
  }
}

/**
 * Parses elements into `found`. There may be thousands, and slicing a string is cheaper than slicing a
 * buffer.
 */
function readElements(message: Buffer, found: Map<string, string>): void {
  const text = message.toString("hex");
  const endOf = (at: number): number => at + message.readUInt16LE(at);
  /** Returns the offset of the first attribute of `type` at or after `at`, or `end` if there is none. */
  const find = (type: number, at: number, end: number): number => {
    while (at + 4 <= end && (message.readUInt16LE(at + 2) & 0x3fff) !== type) at += (endOf(at) - at + 3) & ~3;
    return Math.min(at, end);
  };
  /** The bytes of a key or data are in a nested attribute. */
  const valueOfPart = (part: number, from: number, end: number): string => {
    const at = find(part, from, end);
    return at + 8 > end ? "" : text.slice((at + 8) * 2, endOf(at + 4) * 2);
  };
  const list = find(3, headerBytes, message.length);
  if (list + 4 > message.length) return;
  for (let at = list + 4; at + 4 <= endOf(list); at += (endOf(at) - at + 3) & ~3) {
    const first = valueOfPart(1, at + 4, endOf(at));
    const last = valueOfPart(keyEnd, at + 4, endOf(at));
    found.set(last === "" ? first : `${first}-${last}`, valueOfPart(2, at + 4, endOf(at)));
  }
}

/** Encodes an element's key (1), data (2) or `keyEnd`. */
function valueOf(part: number, hex: string): Buffer {
  return attribute(part | nested, attribute(1, Buffer.from(hex, "hex")));
}
