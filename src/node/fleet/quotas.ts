/**
 * Namespace quotas. All quotas are in one record that is replicated to every node, so a node needs no RPC to
 * learn that a namespace has no quota.
 */
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import {
  isBounding,
  isEmptyQuota,
  isSameQuota,
  quotaNamesMax,
  type NamedQuota,
  type Quota,
} from "../../model/quota/quota.ts";
import { FleetRecord, type Confirmations, type FleetRecordPorts } from "./directory/fleet-record.ts";
import type { Namespaces } from "./namespaces.ts";

export interface QuotasPorts extends FleetRecordPorts {
  readonly namespaces: Pick<Namespaces, "admit">;
}

export interface QuotaWriteResult extends Confirmations {
  readonly changed: boolean;
}

export class Quotas {
  readonly #ports: QuotasPorts;
  readonly #record: FleetRecord<"quotas">;

  constructor(ports: QuotasPorts) {
    this.#ports = ports;
    const subject = "the quotas of namespaces";
    this.#record = new FleetRecord(ports, { kind: "quotas", subject });
  }

  start(): Promise<void> {
    return this.#record.start();
  }

  close(): void {
    this.#record.close();
  }

  /**
   * Returns the namespace's quota, or undefined if it sets no limits. The read is local, except on a node
   * that has just started.
   */
  async of(namespace: string): Promise<Quota | undefined> {
    if (!this.#record.hasCaughtUp) await this.#record.read();
    const quota = this.#record.get(namespace)?.quota;
    return quota !== undefined && isBounding(quota) ? quota : undefined;
  }

  /** Returns the wildcard host names that users with the `editor` role may add in the namespace. */
  async wildcards(namespace: string): Promise<readonly string[]> {
    if (!this.#record.hasCaughtUp) await this.#record.read();
    return this.#record.get(namespace)?.quota.wildcards ?? [];
  }

  /** Returns all quotas by namespace, after synchronizing with the directory nodes. */
  async all(): Promise<ReadonlyMap<string, Quota>> {
    await this.#record.read();
    const nonEmpty = this.#record.entries.filter(({ quota }) => !isEmptyQuota(quota));
    return new Map(nonEmpty.map(({ name, quota }) => [name, quota]));
  }

  /** Replaces the namespace's quota. An empty quota removes it. */
  async set(name: string, quota: Quota): Promise<Outcome<QuotaWriteResult, Problem>> {
    const record = this.#record;
    const problem = record.unsettled();
    if (problem !== undefined) return refused(problem);
    await record.read();
    const known = record.get(name);
    if (known === undefined && isEmptyQuota(quota)) return ok({ changed: false, unreachable: [] });
    const objection = known === undefined ? await this.#admit(name) : undefined;
    if (objection !== undefined) return refused(objection);
    const atMs = Math.max(Math.floor(this.#ports.clock.wallMs()), (known?.atMs ?? 0) + 1);
    const confirmations = await record.broadcast([{ name, atMs, quota }]);
    if (isSameQuota(record.get(name)?.quota ?? {}, quota))
      return ok({ changed: !isSameQuota(known?.quota ?? {}, quota), ...confirmations });
    return refused({
      code: "conflict",
      message: `the quota of ${name} was changed on another machine at the same time, and that change took precedence`,
      next: "run the command again to override that change",
    });
  }

  /**
   * Restores quotas from a backup, except for namespaces that already have a quota. Registers each missing
   * namespace as closed, unless it is in `createdNamespaces`. Whether such a namespace is open is determined
   * by its restored deployments, whose cohort records may still be in flight.
   */
  async restore(saved: readonly NamedQuota[], createdNamespaces: ReadonlySet<string>): Promise<void> {
    const atMs = Math.floor(this.#ports.clock.wallMs());
    const unknown = saved.filter(({ name }) => this.#record.get(name) === undefined);
    for (const { name } of unknown)
      if (!createdNamespaces.has(name)) await this.#ports.namespaces.admit(name);
    await this.#record.broadcast(unknown.map((one) => ({ ...one, atMs })));
  }

  /** Registers the namespace as closed if it has no deployment yet. */
  async #admit(name: string): Promise<Problem | undefined> {
    if (this.#record.entries.length < quotaNamesMax) return this.#ports.namespaces.admit(name);
    return {
      code: "conflict",
      message: `cannot set the quota: the fleet has reached its limit of ${quotaNamesMax} namespaces that have ever had a quota`,
      next: "use a namespace that had a quota before",
    };
  }
}
