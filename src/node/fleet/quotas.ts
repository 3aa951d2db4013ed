/**
 * Namespace quotas. The quotas are in two records that are replicated to every node, so a node needs no RPC to
 * learn that a namespace has no quota.
 */
import type { QuotaEntry } from "../../core/directory/kinds/quotas.ts";
import type { StorageQuotaEntry } from "../../core/directory/kinds/storage-quotas.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import {
  hasLimits,
  quotaCovering,
  isEmptyQuota,
  isSameQuota,
  quotaNamesMax,
  type NamedQuota,
  type Quota,
} from "../../model/quota/quota.ts";
import { FleetRecord, type Confirmations, type FleetRecordPorts } from "./directory/fleet-record.ts";
import type { RemovalRules } from "./directory/known-entries.ts";
import type { Namespaces } from "./namespaces.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { WaitingClient } from "../../api/writes.ts";
import { checkClient } from "../peers/deadlines.ts";
import { isPattern, overlaps, selects } from "../../model/permissions/namespace-pattern.ts";
import { shortList } from "../../model/short-list.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { unenforcedLimit } from "../../model/quota/enforcement.ts";
import type { PlacementRequest, Refusal } from "../../model/scheduling/offers.ts";

export interface QuotasPorts extends FleetRecordPorts {
  readonly namespaces: Pick<Namespaces, "admit">;
  readonly missingCgroupFeatures?: readonly string[];
}

export interface QuotaWriteResult extends Confirmations {
  readonly changed: boolean;
}

const quotaRemoval: RemovalRules<QuotaEntry> = {
  counter: ({ atMs }) => atMs,
  isTombstone: ({ quota }) => isEmptyQuota(quota),
  supersede: ({ name }, horizon) => ({ name, atMs: horizon + 1, quota: {} }),
};

const storageRemoval: RemovalRules<StorageQuotaEntry> = {
  counter: ({ atMs }) => atMs,
  isTombstone: ({ bytes }) => bytes === undefined,
  supersede: ({ name }, horizon) => ({ name, atMs: horizon + 1 }),
};

export class Quotas {
  readonly #ports: QuotasPorts;
  readonly #record: FleetRecord<"quotas">;
  /** A change of this record also writes an entry to the other one, possibly without limits. */
  readonly #storage: FleetRecord<"storage-quotas">;

  constructor(ports: QuotasPorts) {
    this.#ports = ports;
    const subject = "the quotas of namespaces";
    this.#record = new FleetRecord(ports, { kind: "quotas", subject, removal: quotaRemoval });
    const isUsed = (): boolean => this.#record.entries.length > 0;
    this.#storage = new FleetRecord(ports, {
      kind: "storage-quotas",
      subject,
      isUsed,
      removal: storageRemoval,
    });
  }

  async start(): Promise<void> {
    await Promise.all([this.#record.start(), this.#storage.start()]);
  }

  close(): void {
    this.#record.close();
    this.#storage.close();
  }

  /** Returns the quota that applies to the namespace. The read is local, except on a node that has just started. */
  async covering(namespace: string): Promise<NamedQuota | undefined> {
    if (!this.#record.hasCaughtUp) await this.#record.read();
    if (!this.#storage.hasCaughtUp && this.#record.entries.length > 0) await this.#storage.read();
    const matching = this.#current((name) => selects(name, namespace));
    return quotaCovering(
      Array.from(matching, ([name, quota]) => ({ name, quota })),
      namespace,
    );
  }

  /** Like `covering`, but returns undefined if the quota sets no limits. */
  async of(namespace: string): Promise<Quota | undefined> {
    const { quota = {} } = (await this.covering(namespace)) ?? {};
    return hasLimits(quota) ? quota : undefined;
  }

  /** Returns a refusal if this machine's kernel cannot confine a replica to its quota. */
  async refusal(needs: Pick<PlacementRequest, "name" | "access" | "runtime">): Promise<Refusal | undefined> {
    const { missingCgroupFeatures: missing = [], peers } = this.#ports;
    const quota = missing.length === 0 ? undefined : await this.of(needs.name?.split("/")[0] ?? "");
    const detail = quota && unenforcedLimit(quota, missing, needs);
    return detail && { node: peers.self, reason: "policy", detail };
  }

  /** Returns all quotas by namespace or pattern, after synchronizing with the directory nodes. */
  async all(): Promise<ReadonlyMap<string, Quota>> {
    await this.#record.read();
    if (this.#record.entries.length > 0) await this.#storage.read();
    return this.#current();
  }

  /** Replaces the quota of a namespace or a pattern. An empty quota removes it. */
  async set(
    name: string,
    quota: Quota,
    client: WaitingClient = {},
  ): Promise<Outcome<QuotaWriteResult, Problem>> {
    const record = this.#record;
    const problem = record.unsettled();
    if (problem !== undefined) return refused(problem);
    await Promise.all([record.read(), this.#storage.read()]);
    await checkClient(client);
    const before = this.#quotaOf(name);
    const isNew = isEmptyQuota(before);
    // A repeated removal is sent again, so that its response names the nodes that still lack it.
    if (isNew && isEmptyQuota(quota) && record.get(name) === undefined)
      return ok({ changed: false, unreachable: [] });
    const objection = isEmptyQuota(quota)
      ? undefined
      : (this.#overlapProblem(name) ?? (isNew ? await this.#admit(name) : undefined));
    if (objection !== undefined) return refused(objection);
    const atMs = isEmptyQuota(quota) ? this.#removalCounter(name) : this.#nextCounter();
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
    const atMs = this.#nextCounter();
    const unknown = saved.filter(({ name }) => this.#record.get(name) === undefined);
    for (const { name } of unknown)
      if (!createdNamespaces.has(name) && !isPattern(name)) await this.#ports.namespaces.admit(name);
    await this.#broadcast(unknown, atMs);
  }

  /** Returns a counter that outranks all that this node has seen, and usually the changes that it has missed. */
  #nextCounter(): number {
    const wallMs = Math.floor(this.#ports.clock.wallMs());
    return Math.max(wallMs, this.#record.known.nextCounter, this.#storage.known.nextCounter);
  }

  /**
   * Returns a counter that outranks only the known quota, so that a removal loses to a quota that this node has
   * missed. Below the horizon, the tombstone could be evicted before it spreads.
   */
  #removalCounter(name: string): number {
    const records = [this.#record.known, this.#storage.known];
    const latest = Math.max(...records.map((known) => known.get(name)?.atMs ?? 0));
    // A repeated removal keeps its counter, which would otherwise catch up with a missed quota.
    const own = isEmptyQuota(this.#quotaOf(name)) ? latest : latest + 1;
    return Math.max(own, ...records.map(({ horizon }) => horizon + 1));
  }

  #current(isWanted = (_name: string): boolean => true): ReadonlyMap<string, Quota> {
    const names = [...this.#record.entries, ...this.#storage.entries].map(({ name }) => name);
    const all = names
      .filter(isWanted)
      .sort()
      .map((name) => [name, this.#quotaOf(name)] as const);
    return new Map(all.filter(([, quota]) => !isEmptyQuota(quota)));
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

  #overlapProblem(name: string): Problem | undefined {
    const others = [...this.#current((other) => other !== name && overlaps(other, name)).keys()];
    if (others[0] === undefined) return undefined;
    return {
      code: "conflict",
      message: `cannot set the quota of ${name}: it overlaps the quota of ${shortList(others, 3)}, and a namespace can have only one quota`,
      ...advise`change that quota instead, or first remove it: ${{ kind: "show-quota", namespace: others[0] }} --none`,
    };
  }

  /** Checks that a new quota is possible. Registers a namespace as closed if it has no deployment yet. */
  async #admit(name: string): Promise<Problem | undefined> {
    const entryCount = this.#record.entries.length + this.#storage.entries.length;
    if (entryCount >= quotaNamesMax && this.#current().size >= quotaNamesMax)
      return {
        code: "conflict",
        message: `cannot set the quota: the fleet has reached its limit of ${quotaNamesMax} namespaces that have a quota`,
        next: "remove the quota of a namespace that you no longer use",
      };
    return isPattern(name) ? undefined : this.#ports.namespaces.admit(name);
  }
}
