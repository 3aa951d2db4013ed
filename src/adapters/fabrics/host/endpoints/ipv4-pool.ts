/**
 * IPv4 address pool for this node's replicas. Addresses come from the node's block if it has one, otherwise
 * from a node-local range.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { defined } from "../../../../model/assert.ts";
import { formatIpv4, parseIpv4Range, type Ipv4Range } from "../../../../model/network/ipv4-range.ts";
import { ipv4Bytes, pickIpv4 } from "../../../../linux/network/addresses.ts";
import { freeRange, ipv4HostRoutes } from "../kernel/uplink.ts";
import { readIpv4Routes } from "../../../../linux/network/route-tables.ts";

export interface Ipv4PoolOptions {
  readonly key: string;
  /** Candidate node-local ranges. The first one that overlaps no network of the machine is used. */
  readonly ranges: readonly string[];
  /** File that stores the last address allocated from the block, across agent restarts. */
  readonly path: string;
}

/** The first addresses of a block are reserved for the fabric, the machine and future use. */
const reservedInBlock = 10;

export class Ipv4Pool {
  readonly #options: Ipv4PoolOptions;
  #range: Ipv4Range | undefined;
  #last: string | undefined;

  constructor(options: Ipv4PoolOptions) {
    this.#options = options;
  }

  /**
   * Allocates an address that is not in `held`. Freed addresses are reused as late as possible, because
   * clients may have cached them.
   */
  allocate(held: ReadonlySet<string>, block: string | undefined): string {
    const range = block === undefined ? (this.#range ??= this.#chooseRange()) : rangeOf(block);
    const first = range.base + (block === undefined ? 0 : reservedInBlock);
    // An address that already has a /32 route may belong to another agent on this machine, so skip it.
    const isRouted = ipv4HostRoutes();
    const isTaken = (address: string): boolean =>
      ipv4Bytes(address).readUInt32BE(0) < first || held.has(address) || isRouted(address);
    if (block !== undefined) this.#last ??= readLast(this.#options.path);
    const last = this.#lastIn(range) ?? (block === undefined ? this.#start(range) : undefined);
    const address = pickIpv4(range, isTaken, last);
    if (address === undefined) throw new Error("this node has no free IPv4 address for another replica");
    this.#last = address;
    if (block !== undefined) {
      mkdirSync(dirname(this.#options.path), { recursive: true, mode: 0o700 });
      writeFileSync(this.#options.path, address);
    }
    return address;
  }

  /**
   * Returns a starting address based on the agent's key, so that two agents on one machine do not allocate
   * the same address concurrently.
   */
  #start(range: Ipv4Range): string {
    return formatIpv4(range.base + (Number.parseInt(this.#options.key, 16) % range.size));
  }

  #lastIn(range: Ipv4Range): string | undefined {
    const offset = this.#last === undefined ? -1 : ipv4Bytes(this.#last).readUInt32BE(0) - range.base;
    return offset >= 0 && offset < range.size ? this.#last : undefined;
  }

  #chooseRange(): Ipv4Range {
    return rangeOf(defined(freeRange(this.#options.ranges, readIpv4Routes()), "IPv4 ranges in the options"));
  }
}

export function isInRange(address: string, range: string): boolean {
  const { base, size } = rangeOf(range);
  const offset = ipv4Bytes(address).readUInt32BE(0) - base;
  return offset >= 0 && offset < size;
}

function rangeOf(text: string): Ipv4Range {
  return defined(parseIpv4Range(text), "a range of IPv4 addresses");
}

function readLast(path: string): string | undefined {
  try {
    return /^\d{1,3}(?:\.\d{1,3}){3}$/.exec(readFileSync(path, "utf8"))?.[0];
  } catch {
    return undefined;
  }
}
