/** A cache of the IP addresses of nodes that advertise a host name. */
import type { Clock } from "../../../ports/clock.ts";
import type { Instant } from "../../../core/machine.ts";

/** Interval between DNS lookups of a host name. Lookups repeat because the address can change. */
const lookUpIntervalMs = 60_000;

export interface HostAddressesPorts {
  readonly clock: Clock;
  /** Resolves a host name. Returns undefined if it has no address. */
  readonly lookUp: (host: string) => Promise<string | undefined>;
  /** Called when a host's address has changed. */
  readonly changed: () => void;
}

export class HostAddresses {
  readonly #ports: HostAddressesPorts;
  readonly #known = new Map<string, { requestedAt: Instant; address: string | undefined }>();

  constructor(ports: HostAddressesPorts) {
    this.#ports = ports;
  }

  /** The time of the next lookup, or undefined if the cache is empty. */
  get deadline(): Instant | undefined {
    const times = [...this.#known.values()].map(({ requestedAt }) => requestedAt + lookUpIntervalMs);
    return times.length === 0 ? undefined : Math.min(...times);
  }

  /**
   * Returns the last known address. The lookup runs in the background, so the first call returns undefined.
   */
  of(host: string): string | undefined {
    const { clock, lookUp, changed } = this.#ports;
    const now = clock.now();
    const known = this.#known.get(host) ?? { requestedAt: -Infinity, address: undefined };
    if (now < known.requestedAt + lookUpIntervalMs) return known.address;
    known.requestedAt = now;
    this.#known.set(host, known);
    void lookUp(host).then((address) => {
      // Keep the old address after a failed lookup, so that a DNS outage does not disconnect the node.
      if (address === undefined || address === known.address) return;
      known.address = address;
      changed();
    });
    return known.address;
  }

  /** Drops all hosts except the given ones from the cache. */
  keep(hosts: ReadonlySet<string>): void {
    for (const host of this.#known.keys()) if (!hosts.has(host)) this.#known.delete(host);
  }
}
