/**
 * On-disk allocation of this node's IPv4 service addresses. Addresses must be stable even across agent
 * restarts, because a client may cache a DNS response indefinitely. The first line of the file names the
 * range, and each other line assigns an address to a deployment.
 *
 * A deleted deployment keeps its address, in case the deployment is created again. Once the range is
 * exhausted, the oldest address without a service is reassigned.
 */
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { assert } from "../../../../model/assert.ts";
import type { DeploymentId } from "../../../../model/ids.ts";
import { formatIpv4, parseIpv4Range, type Ipv4Range } from "../../../../model/network/ipv4-range.ts";

export class ServiceAddresses {
  readonly #path: string;
  readonly #range: Ipv4Range;
  /** The range in CIDR notation, such as `10.223.0.0/16`. */
  readonly range: string;
  readonly #addresses = new Map<DeploymentId, string>();
  readonly #owners = new Map<string, DeploymentId>();
  #next = 0;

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

  /** Returns true if a hexadecimal address is in the service range. */
  includes(hex: string): boolean {
    const offset = Number.parseInt(hex, 16) - this.#range.base;
    return offset >= 0 && offset < this.#range.size;
  }

  #applyLine(line: string): void {
    // Skip a line that a power failure truncated. The failure also erased that service from the kernel.
    const [, ipv4, deployment] = /^(\d+\.\d+\.\d+\.\d+) ([0-9a-f]{32})$/.exec(line) ?? [];
    if (ipv4 === undefined || deployment === undefined) return;
    const before = this.#owners.get(ipv4);
    if (before !== undefined) this.#addresses.delete(before);
    // Reinsert the entry, so that the newest assignment is the last to be reclaimed.
    this.#owners.delete(ipv4);
    this.#owners.set(ipv4, deployment);
    this.#addresses.set(deployment, ipv4);
  }

  /** Returns an address that was never assigned, skipping the first and last of the range. */
  #unused(): string | undefined {
    while (this.#next < this.#range.size - 2) {
      this.#next += 1;
      const candidate = formatIpv4(this.#range.base + this.#next);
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
