/**
 * On-disk allocation of this node's IPv4 service addresses. Addresses must be stable even across agent
 * restarts, because a client may cache a DNS response indefinitely. The first line of the file names the
 * range. Each other line assigns an address to a deployment, or names the address that was assigned last.
 *
 * A deleted deployment keeps its address for a while, in case the deployment is created again. Allocation
 * cycles through the range, so a forgotten address is reused as late as possible. If no address is free, the
 * oldest address without a service is reassigned.
 */
import { appendFileSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { assert } from "../../../../model/assert.ts";
import type { DeploymentId } from "../../../../model/ids.ts";
import { keepNewest } from "../../../../model/keep-newest.ts";
import {
  formatIpv4,
  parseIpv4,
  parseIpv4Range,
  type Ipv4Range,
} from "../../../../model/network/ipv4-range.ts";

/** The number of assignments without a service that `compact` keeps. Twice as many trigger a compaction. */
export const unusedKept = 1_000;

export class ServiceAddresses {
  readonly #path: string;
  readonly #range: Ipv4Range;
  /** The range in CIDR notation, such as `10.223.0.0/16`. */
  readonly range: string;
  readonly #addresses = new Map<DeploymentId, string>();
  /** In the order of assignment or release. */
  readonly #owners = new Map<string, DeploymentId>();
  /** The offset in the range of the address that was assigned last. */
  #last = 0;
  /** The number of assignments in the file, including replaced ones. */
  #lines = 0;

  /**
   * `chooseRange` is called if nothing is stored yet. If `wanted` differs from the stored range, the stored
   * allocations are discarded.
   */
  constructor(path: string, chooseRange: () => string, wanted?: string) {
    this.#path = path;
    const lines = readLines(path);
    const storedRange = lines[0]?.startsWith("range ") === true ? lines[0].slice("range ".length) : "";
    const isStoredRangeUsable =
      parseIpv4Range(storedRange) !== undefined && storedRange === (wanted ?? storedRange);
    this.range = isStoredRangeUsable ? storedRange : (wanted ?? chooseRange());
    const range = parseIpv4Range(this.range);
    assert(range !== undefined, "services have an IPv4 range");
    this.#range = range;
    if (isStoredRangeUsable) {
      for (const line of lines) this.#applyLine(line);
      if (lines.at(-1) !== "") appendFileSync(path, "\n");
    } else {
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      writeFileSync(path, `range ${this.range}\n`);
    }
  }

  /**
   * Returns the deployment's address, allocating it on first use. `isUsed` tests whether a deployment has a
   * service on this node.
   */
  of(deployment: DeploymentId, isUsed: (deployment: DeploymentId) => boolean): string {
    const held = this.#addresses.get(deployment);
    if (held !== undefined) return held;
    const ipv4 = this.#unused() ?? this.#oldestUnused(isUsed);
    const line = `${ipv4} ${deployment}`;
    appendFileSync(this.#path, `${line}\n`);
    this.#applyLine(line);
    return ipv4;
  }

  /** Each deployment or alias with its address. */
  get all(): ReadonlyMap<DeploymentId, string> {
    return this.#addresses;
  }

  /** Records that the deployment's service was removed, which makes its address the last to be forgotten. */
  release(deployment: DeploymentId): void {
    const ipv4 = this.#addresses.get(deployment);
    if (ipv4 !== undefined && this.#owners.delete(ipv4)) this.#owners.set(ipv4, deployment);
  }

  /** Rewrites a long file without the oldest unused addresses. Call this only once all services are set. */
  compact(isUsed: (deployment: DeploymentId) => boolean): void {
    if (this.#lines < 2 * unusedKept) return;
    const used = new Set(this.#addresses.entries().flatMap(([id, ipv4]) => (isUsed(id) ? [ipv4] : [])));
    if (this.#lines - used.size < 2 * unusedKept) return;
    const kept = new Map(this.#owners);
    keepNewest(kept, unusedKept, (ipv4) => used.has(ipv4));
    const lines = [
      `range ${this.range}`,
      ...kept.entries().map(([ipv4, deployment]) => `${ipv4} ${deployment}`),
      `${formatIpv4(this.#range.base + this.#last)} last`,
    ];
    writeFileSync(`${this.#path}.part`, `${lines.join("\n")}\n`, { flush: true });
    renameSync(`${this.#path}.part`, this.#path);
    this.#addresses.clear();
    this.#owners.clear();
    this.#lines = 0;
    for (const line of lines) this.#applyLine(line);
  }

  /** Returns true if a hexadecimal address is in the service range. */
  includes(hex: string): boolean {
    const offset = Number.parseInt(hex, 16) - this.#range.base;
    return offset >= 0 && offset < this.#range.size;
  }

  #applyLine(line: string): void {
    // Skip a line that a power failure truncated. The failure also erased that service from the kernel.
    const [, ipv4, deployment] = /^(\d+\.\d+\.\d+\.\d+) ([0-9a-f]{32}|last)$/.exec(line) ?? [];
    if (ipv4 === undefined || deployment === undefined) return;
    this.#last = (parseIpv4(ipv4) ?? this.#range.base) - this.#range.base;
    if (deployment === "last") return;
    this.#lines += 1;
    const before = this.#owners.get(ipv4);
    if (before !== undefined) this.#addresses.delete(before);
    // Reinsert the entry, so that the newest assignment is the last to be reclaimed.
    this.#owners.delete(ipv4);
    this.#owners.set(ipv4, deployment);
    this.#addresses.set(deployment, ipv4);
  }

  /** Returns the next address without an owner, skipping the first and last of the range. */
  #unused(): string | undefined {
    const count = this.#range.size - 2;
    for (let step = 0; step < count; step++) {
      const candidate = formatIpv4(this.#range.base + 1 + ((this.#last + step) % count));
      if (!this.#owners.has(candidate)) return candidate;
    }
    return undefined;
  }

  #oldestUnused(isUsed: (deployment: DeploymentId) => boolean): string {
    for (const [ipv4, deployment] of this.#owners) if (!isUsed(deployment)) return ipv4;
    throw new Error(`no free service address is left in ${this.range}`);
  }
}

/** Returns an empty list if the file is missing. */
function readLines(path: string): readonly string[] {
  try {
    return readFileSync(path, "utf8").split("\n");
  } catch {
    return [];
  }
}
