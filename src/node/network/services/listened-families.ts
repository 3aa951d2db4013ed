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
import { expectedPorts } from "../../../model/deployment/closed-ports.ts";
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
  /** A replica that waits for a port is polled only for its status message. */
  readonly isReady: boolean;
  /** The families found by the last poll. */
  seen: string;
  /** The TCP sockets found by the last poll. */
  sockets: string;
  /** No expected port is open yet. A trial depends on these polls, so they slow down only gradually. */
  isClosed?: boolean;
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
    let hasNew = false;
    for (const { terms, report } of this.#ports.promiseTable.entries()) {
      if (report.phase !== "running" || report.network === undefined || report.sleep !== undefined) continue;
      const awaitsPort = (terms.portWaitMs ?? terms.requiredPorts) !== undefined;
      // A query slows a starting VM down.
      if (!report.ready && (!awaitsPort || terms.template.runtime === "vm")) continue;
      if (gone.delete(terms.id) && this.#watched.get(terms.id)?.isReady === report.ready) continue;
      hasNew = true;
      this.#watched.set(terms.id, {
        endpoint: endpointIdOf(terms),
        ports: portsOf(terms.template),
        isReady: report.ready,
        seen: "",
        sockets: "[]",
        pauseMs: firstIntervalMs,
        pollAt: now,
      });
    }
    for (const promise of gone) this.#watched.delete(promise);
    if (gone.size > 0 || hasNew) this.#schedule();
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
      watched.pauseMs = Math.min(Math.ceil(watched.pauseMs * (watched.isClosed ? 1.1 : 2)), maxIntervalMs);
      watched.pollAt = now + watched.pauseMs;
      try {
        const { fabric } = this.#ports;
        const held = await fabric.families(watched.endpoint);
        const all = await this.#listeners(promise, watched);
        this.#recordPorts(promise, watched, all);
        if (!watched.isReady) continue;
        const listeners = all.filter(({ families }) => families.length > 0);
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
    return (
      (vm && runtime.listeners?.(vm.id, guestTimeoutMs)) ?? fabric.listeners(endpoint, { withLoopback: true })
    );
  }

  /** An undeclared port may be an ingress host's, unless the kernel has chosen its number. */
  #recordPorts(promise: PromiseId, watched: Watched, listeners: readonly Listener[]): void {
    const named = watched.ports.map(({ container }) => container);
    const ports = listeners
      .filter(({ protocol, port }) => protocol === "tcp" && (port < ephemeralPortMin || named.includes(port)))
      .map(({ families, ...one }) => (families.length > 0 ? one : { ...one, isLoopback: true as const }))
      .toSorted((a, b) => a.port - b.port);
    const key = JSON.stringify(ports);
    if (key !== watched.sockets) this.#ports.promiseTable.portsSeen(promise, ports);
    watched.sockets = key;
    const expected = expectedPorts(watched.ports);
    const isOpen = ports.some((one) => !("isLoopback" in one) && expected.includes(one.port));
    watched.isClosed = expected.length > 0 && !isOpen;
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
