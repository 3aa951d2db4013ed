/**
 * Namespace quotas. The quotas are in two records that are replicated to every node, so a node needs no RPC to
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
import { omitUndefined } from "../../model/omit-undefined.ts";

export interface QuotasPorts extends FleetRecordPorts {
  readonly namespaces: Pick<Namespaces, "admit">;
}

export interface QuotaWriteResult extends Confirmations {
  readonly changed: boolean;
}

export class Quotas {
  readonly #ports: QuotasPorts;
  readonly #record: FleetRecord<"quotas">;
  /** Each namespace in this record also has an entry in the other one, possibly without limits. */
  readonly #storage: FleetRecord<"storage-quotas">;

  constructor(ports: QuotasPorts) {
    this.#ports = ports;
    const subject = "the quotas of namespaces";
    this.#record = new FleetRecord(ports, { kind: "quotas", subject });
    const isUsed = (): boolean => this.#record.entries.length > 0;
    this.#storage = new FleetRecord(ports, { kind: "storage-quotas", subject, isUsed });
  }

  async start(): Promise<void> {
    await Promise.all([this.#record.start(), this.#storage.start()]);
  }

  close(): void {
    this.#record.close();
    this.#storage.close();
  }

  /**
   * Returns the namespace's quota, or undefined if it sets no limits. The read is local, except on a node
   * that has just started.
   */
  async of(namespace: string): Promise<Quota | undefined> {
    if (!this.#record.hasCaughtUp) await this.#record.read();
    if (!this.#storage.hasCaughtUp && this.#record.get(namespace) !== undefined) await this.#storage.read();
    const quota = this.#quotaOf(namespace);
    return isBounding(quota) || quota.storageBytes !== undefined ? quota : undefined;
  }

  /** Returns the wildcard host names that users with the `editor` role may add in the namespace. */
  async wildcards(namespace: string): Promise<readonly string[]> {
    if (!this.#record.hasCaughtUp) await this.#record.read();
    return this.#record.get(namespace)?.quota.wildcards ?? [];
  }

  /** Returns all quotas by namespace, after synchronizing with the directory nodes. */
  async all(): Promise<ReadonlyMap<string, Quota>> {
    await this.#record.read();
    if (this.#record.entries.length > 0) await this.#storage.read();
    const all = this.#record.entries.map(({ name }) => [name, this.#quotaOf(name)] as const);
    return new Map(all.filter(([, quota]) => !isEmptyQuota(quota)));
  }

  /** Replaces the namespace's quota. An empty quota removes it. */
  async set(name: string, quota: Quota): Promise<Outcome<QuotaWriteResult, Problem>> {
    const record = this.#record;
    const problem = record.unsettled();
    if (problem !== undefined) return refused(problem);
    await Promise.all([record.read(), this.#storage.read()]);
    const [known, before] = [record.get(name), this.#quotaOf(name)];
    if (known === undefined && isEmptyQuota(quota)) return ok({ changed: false, unreachable: [] });
    const objection = known === undefined ? await this.#admit(name) : undefined;
    if (objection !== undefined) return refused(objection);
    const latestMs = Math.max(known?.atMs ?? 0, this.#storage.get(name)?.atMs ?? 0);
    const atMs = Math.max(Math.floor(this.#ports.clock.wallMs()), latestMs + 1);
    const confirmations = await this.#broadcast([{ name, quota }], atMs);
    if (isSameQuota(this.#quotaOf(name), quota))
      return ok({ changed: !isSameQuota(before, quota), ...confirmations });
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
    await this.#broadcast(unknown, atMs);
  }

  #quotaOf(name: string): Quota {
    return {
      ...this.#record.get(name)?.quota,
      ...omitUndefined({ storageBytes: this.#storage.get(name)?.bytes }),
    };
  }

  async #broadcast(quotas: readonly NamedQuota[], atMs: number): Promise<Confirmations> {
    const limits = quotas.flatMap(({ name, quota: { storageBytes: bytes } }) =>
      (bytes ?? this.#storage.get(name)) === undefined ? [] : { name, atMs, ...omitUndefined({ bytes }) },
    );
    // The storage limits come first, because a repeated restore skips the namespaces in the other record.
    const missed = limits.length === 0 ? [] : (await this.#storage.broadcast(limits)).unreachable;
    const result = await this.#record.broadcast(
      quotas.map(({ name, quota: { storageBytes: _storageBytes, ...quota } }) => ({ name, atMs, quota })),
    );
    return { ...result, unreachable: [...new Set([...result.unreachable, ...missed])].toSorted() };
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
