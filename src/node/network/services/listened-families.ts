/**
 * Detects the address families that this node's replicas listen on. A process that listens only on IPv4
 * refuses IPv6 connections, so DNS must not return the replica's IPv6 address. Also records the open TCP ports,
 * which the deployment's next version has to open too.
 *
 * The kernel sends no notification when a process starts listening, so the sockets are polled with
 * exponential backoff, which resets on every change. Two consecutive polls must agree, because a process
 * opens its ports one by one.
 */
import { endpointIdOf } from "../../../core/supervisor/containers/container-ids.ts";
import { ephemeralPortMin } from "../../../core/supervisor/sleep/listening.ts";
import type { Instant } from "../../../core/machine.ts";
import { addressFamilies, type AddressFamily } from "../../../model/network/endpoints.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { PortSpec } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ContainerRuntime } from "../../../ports/container-runtime.ts";
import type { Fabric, Listener } from "../../../ports/fabric.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";

export interface ListenedFamiliesPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly fabric: Pick<Fabric, "listeners" | "families">;
  readonly runtime: Pick<ContainerRuntime, "listeners">;
  readonly promiseTable: Pick<PromiseTableDriver, "entries" | "get" | "familiesSeen" | "portsSeen">;
}

const firstIntervalMs = 100;
const maxIntervalMs = 30_000;
/** Replicas are polled in turn, so a silent VM must not hold up the others. */
const guestTimeoutMs = 2_000;
/**
 * A replica whose poll is due within this fraction of its interval is polled early, together with the other
 * replicas, so that an idle node wakes up less often.
 */
const coalesceFraction = 1 / 2;

interface Watched {
  readonly endpoint: string;
  readonly ports: readonly PortSpec[];
  /** The families found by the last poll. */
  seen: string;
  pauseMs: number;
  pollAt: Instant;
}

export class ListenedFamilies {
  readonly #ports: ListenedFamiliesPorts;
  readonly #watched = new Map<PromiseId, Watched>();
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: ListenedFamiliesPorts) {
    this.#ports = ports;
  }

  /** Updates the set of watched replicas after a change to the promise table. */
  promiseTableChanged(): void {
    const now = this.#ports.clock.now();
    const gone = new Set(this.#watched.keys());
    const sizeBefore = gone.size;
    for (const { terms, report } of this.#ports.promiseTable.entries()) {
      if (report.phase !== "running" || !report.ready || report.network === undefined) continue;
      if (report.sleep !== undefined) continue;
      if (gone.delete(terms.id)) continue;
      this.#watched.set(terms.id, {
        endpoint: endpointIdOf(terms),
        ports: portsOf(terms.template),
        seen: "",
        pauseMs: firstIntervalMs,
        pollAt: now,
      });
    }
    for (const promise of gone) this.#watched.delete(promise);
    if (gone.size > 0 || this.#watched.size !== sizeBefore) this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel();
  }

  #schedule(): void {
    this.#cancel();
    if (this.#isClosed || this.#watched.size === 0) return;
    const at = Math.min(...Array.from(this.#watched.values(), ({ pollAt }) => pollAt));
    this.#cancel = this.#ports.clock.at(at, () => void this.#poll());
  }

  async #poll(): Promise<void> {
    const now = this.#ports.clock.now();
    const due = [...this.#watched].filter(
      ([, { pollAt, pauseMs }]) => pollAt <= now + pauseMs * coalesceFraction,
    );
    for (const [promise, watched] of due) {
      watched.pauseMs = Math.min(watched.pauseMs * 2, maxIntervalMs);
      watched.pollAt = now + watched.pauseMs;
      try {
        const { fabric } = this.#ports;
        const held = await fabric.families(watched.endpoint);
        const listeners = await this.#listeners(promise, watched);
        this.#recordPorts(promise, watched, listeners);
        // If the replica has an address in only one family, use that family and ignore the replica's sockets.
        // The sockets can mislead, because binding to the IPv6 wildcard succeeds even without an IPv6
        // address.
        const families = held.length === 1 ? held : familiesOf(listeners, watched.ports);
        this.#record(promise, watched, families);
      } catch (error) {
        this.#ports.logger.debug("failed to list a replica's listening sockets", {
          promise,
          error: String(error),
        });
      }
    }
    this.#schedule();
  }

  #listeners(promise: PromiseId, { endpoint }: Watched): Promise<readonly Listener[]> {
    const { fabric, runtime, promiseTable } = this.#ports;
    const entry = promiseTable.get(promise);
    // A VM has one container, which follows the init containers.
    const vm = entry?.terms.template.runtime === "vm" ? entry.containers.at(-1) : undefined;
    return (vm && runtime.listeners?.(vm.id, guestTimeoutMs)) ?? fabric.listeners(endpoint);
  }

  /** An undeclared port may be an ingress host's, unless the kernel has chosen its number. */
  #recordPorts(promise: PromiseId, { ports }: Watched, listeners: readonly Listener[]): void {
    const { promiseTable } = this.#ports;
    const known = promiseTable.get(promise)?.report.openPorts ?? [];
    const added = listeners
      .filter(({ protocol, families }) => protocol === "tcp" && families.length > 0)
      .map(({ port }) => port)
      .filter((port) => port < ephemeralPortMin || ports.some(({ container }) => container === port))
      .filter((port) => !known.includes(port));
    if (added.length > 0) promiseTable.portsSeen(promise, added);
  }

  #record(promise: PromiseId, watched: Watched, families: readonly AddressFamily[] | undefined): void {
    // The process is not listening yet, or its sockets are not visible, so keep the previous result.
    if (families === undefined) return;
    const seen = families.join();
    if (seen !== watched.seen) {
      watched.seen = seen;
      watched.pauseMs = firstIntervalMs;
      watched.pollAt = this.#ports.clock.now() + firstIntervalMs;
      return;
    }
    const { network } = this.#ports.promiseTable.get(promise)?.report ?? {};
    if (network === undefined || (network.families ?? addressFamilies).join() === seen) return;
    this.#ports.promiseTable.familiesSeen(promise, families);
  }
}

/**
 * Returns the address families by which a replica is reachable, or undefined if nothing is listening.
 * Considers only the declared ports if the replica listens on any of them, and otherwise all TCP ports. Omits
 * IPv6 if every port accepts IPv4 and some port accepts only IPv4. Omits IPv4 if no port accepts IPv4.
 */
export function familiesOf(
  listeners: readonly Listener[],
  ports: readonly PortSpec[],
): readonly AddressFamily[] | undefined {
  const isDeclared = ({ port, protocol }: Listener): boolean =>
    ports.some((declared) => declared.container === port && declared.protocol === protocol);
  const declared = listeners.filter(isDeclared);
  // Undeclared UDP sockets are ignored, because any process that has sent a datagram has one.
  const counted = declared.length > 0 ? declared : listeners.filter(({ protocol }) => protocol === "tcp");
  if (counted.length === 0) return undefined;
  const byPort = Map.groupBy(counted, ({ port, protocol }) => `${port}/${protocol}`);
  const taken = [...byPort.values()].map((some) => new Set(some.flatMap(({ families }) => families)));
  if (taken.every((families) => !families.has("ipv4"))) return ["ipv6"];
  const isIpv4Enough = taken.every((families) => families.has("ipv4"));
  return isIpv4Enough && taken.some((families) => !families.has("ipv6")) ? ["ipv4"] : addressFamilies;
}
