/**
 * The fleet's audit records. A node stores the records of the requests that it receives. Each holder of a record
 * copies it to the three live nodes nearest to that node, so a lost holder is replaced. A query merges all nodes' records.
 */
import type * as v from "valibot";
import type { AuditApi, AuditEntry, AuditRecord } from "../../api/audit.ts";
import type { Instant } from "../../core/machine.ts";
import { nearestIds } from "../../core/directory/nearest-nodes.ts";
import { isUp } from "../../model/fleet/member.ts";
import { anySelects } from "../../model/permissions/namespace-pattern.ts";
import { pause } from "../../ports/clock.ts";
import { encode } from "../../wire/encoding/codec.ts";
import { auditMethods, auditRecordSchema } from "../../wire/rpc/audit.ts";
import type { AgentPorts } from "../agent-ports.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import { unreachableIn } from "../fleet/listings.ts";
import { ReconcileLoop } from "../turn/reconcile-loop.ts";
import type { Peers } from "../peers/peers.ts";
import { readableRecords } from "../turn/stored-records.ts";

/** Age is no limit, because a wrong clock would then erase records. */
export const recordsMax = 10_000;
/** Records with the same ID have the same key within a period of this length. */
const repeatMs = 60_000;
/** The limit on the records in one message. */
const batchMax = 1_000;

type Ports = Pick<AgentPorts, "store" | "clock" | "logger"> & { discovery: Discovery; peers: Peers };

export class AuditRecords implements AuditApi {
  readonly #ports: Ports;
  readonly #nodeName: string;
  /** By key, in the order of arrival. `sequence` increases in that order. */
  readonly #held = new Map<string, { readonly record: AuditRecord; readonly sequence: number }>();
  #sequence = 0;
  /** The keys that are either only in `#held` or only in the database. */
  readonly #dirty = new Set<string>();
  /** For each peer and origin, the last `sequence` that the peer has stored. After a restart, all is sent again. */
  readonly #cursors = new Map<string, number>();
  readonly #loop: ReconcileLoop;

  constructor(ports: Ports, nodeName: string) {
    this.#ports = ports;
    this.#nodeName = nodeName;
    this.#loop = new ReconcileLoop({ clock: ports.clock, pass: () => this.#pass(), due: () => this.sync() });
    ports.discovery.serve(auditMethods.listAudit, ({ records }) => records.length > 0);
    ports.peers.handle(auditMethods.listAudit, (_from, request) => ({ records: this.#select(request) }));
    ports.peers.handle(auditMethods.copyAudit, (_from, { records }) => this.#add(records).then(() => ({})));
  }

  async load(): Promise<void> {
    for (const one of (await readableRecords(this.#ports, "audit", auditRecordSchema)).values())
      this.#hold(one);
    this.#dirty.clear();
    this.#loop.open();
  }

  close(): void {
    void this.#loop.close();
  }

  record(entry: AuditEntry): void {
    const { clock, peers } = this.#ports;
    const record = { ...entry, atMs: Math.floor(clock.wallMs()), node: peers.self, nodeName: this.#nodeName };
    // The first attempt may be from the end of the previous period.
    if (!this.#held.has(keyOf({ ...record, atMs: record.atMs - repeatMs }))) void this.#add([record]);
  }

  readonly list: AuditApi["list"] = async (query, within) => {
    const { discovery } = this.#ports;
    // In a large fleet, a smaller limit bounds the sum of the responses.
    const limit = Math.max(50, Math.min(batchMax, Math.floor((10 * batchMax) / discovery.estimatedSize())));
    const request = { ...query, ...(within && { within }), limit: limit + 1 };
    const result = await discovery.query(auditMethods.listAudit, request, { timeoutMs: 3_000 });
    const all = result.rows.flatMap(({ response }) => response.records);
    const merged = [...new Map(all.map((record) => [keyOf(record), record])).values()].toSorted(byTime);
    const unreachable = [...unreachableIn(result), ...(result.isTruncated ? ["further nodes"] : [])];
    return { records: merged.slice(-limit), isTruncated: merged.length > limit, unreachable };
  };

  /** Stores and sends the records that a holder lacks. Call it when the fleet's members change. */
  sync(): void {
    void this.#loop.changed();
  }

  async #pass(): Promise<Instant> {
    const { clock } = this.#ports;
    if (this.#held.size === 0) return Infinity;
    this.#prune();
    const steps = await Promise.allSettled([this.#save(), ...this.#send()]);
    // A pass reads all records, so a flood of requests must not cause one for each.
    await pause(clock, 100);
    return steps.some(({ status }) => status === "rejected") ? clock.now() + 1_000 : Infinity;
  }

  *#send(): Generator<Promise<void>> {
    const { discovery, peers } = this.#ports;
    const able = discovery.sample().filter((one) => isUp(one) && one.meta.protocolVersions[1] >= 7);
    const ids = able.map(({ id }) => id).toSorted();
    // A peer may return with an older disk.
    for (const key of this.#cursors.keys())
      if (!ids.some((id) => key.startsWith(id))) this.#cursors.delete(key);
    for (const [origin, held] of Map.groupBy(this.#held.values(), ({ record }) => record.node))
      for (const peer of nearestIds(origin, ids, 3).filter((id) => id !== peers.self)) {
        const cursor = this.#cursors.get(peer + origin) ?? 0;
        const batch = held.filter(({ sequence }) => sequence > cursor).slice(0, batchMax);
        if (batch.length === 0) continue;
        yield peers.call(peer, auditMethods.copyAudit, { records: batch.map(recordOf) }, 2_000).then(() => {
          this.#cursors.set(peer + origin, batch.at(-1)?.sequence ?? cursor);
          if (batch.length === batchMax) this.sync();
        });
      }
  }

  async #add(records: readonly AuditRecord[]): Promise<void> {
    for (const record of records) this.#hold(record);
    this.sync();
    await this.#save().catch(() => this.sync());
  }

  #hold(record: AuditRecord): void {
    if (this.#held.has(keyOf(record))) return;
    this.#held.set(keyOf(record), { record, sequence: ++this.#sequence });
    this.#toggleDirty(keyOf(record));
  }

  #toggleDirty(key: string): void {
    if (!this.#dirty.delete(key)) this.#dirty.add(key);
  }

  #prune(): void {
    while (this.#held.size > recordsMax) {
      // A flood displaces only its own kind of record. A namespace's programs count as one user.
      const ofUser = largestGroup(this.#held.values().map(recordOf), ({ user }) => user.replace(/\/.*/, "/"));
      const flood = largestGroup(ofUser, ({ action, outcome }) => `${action} ${outcome}`).toSorted(byTime);
      for (const key of flood.slice(0, Math.ceil(flood.length / 20)).map(keyOf))
        if (this.#held.delete(key)) this.#toggleDirty(key);
    }
  }

  async #save(): Promise<void> {
    const { store } = this.#ports;
    if (this.#dirty.size === 0) return;
    // The database's reserve on a full disk is for the changes that free space.
    if (!store.hasFreeSpace()) throw new Error("the disk is full");
    const writes = [...this.#dirty].map((key) => {
      const [row, held] = [{ table: "audit", key } as const, this.#held.get(key)];
      return held
        ? { kind: "put" as const, ...row, value: encode(held.record) }
        : { kind: "delete" as const, ...row };
    });
    this.#dirty.clear();
    await store.commit(writes).catch((error: unknown) => {
      for (const { key } of writes) this.#toggleDirty(key);
      throw error;
    });
  }

  #select(request: v.InferOutput<typeof auditMethods.listAudit.request>): readonly AuditRecord[] {
    const { since = 0, until = Infinity, user, namespace, within, limit } = request;
    const matches = (one: AuditRecord): boolean =>
      one.atMs >= since &&
      one.atMs < until &&
      (user === undefined || [one.user, one.sudoUser, one.user.replace(/\/\d+$/, "")].includes(user)) &&
      (namespace === undefined || namespace === one.namespace) &&
      (within === undefined || (one.namespace !== undefined && anySelects(within.namespaces, one.namespace)));
    return this.#held.values().map(recordOf).filter(matches).toArray().toSorted(byTime).slice(-limit);
  }
}

const keyOf = ({ atMs, id }: AuditRecord): string => `${Math.floor(atMs / repeatMs)} ${id}`;
const byTime = (a: AuditRecord, b: AuditRecord): number => a.atMs - b.atMs;
const recordOf = ({ record }: { readonly record: AuditRecord }): AuditRecord => record;

function largestGroup(records: Iterable<AuditRecord>, by: (record: AuditRecord) => string): AuditRecord[] {
  return [...Map.groupBy(records, by).values()].reduce((a, b) => (b.length > a.length ? b : a));
}
