/** The records of CSI volumes. They are in a store of the namespace, and so outlive their deployments. */
import * as v from "valibot";
import type { StoresApi } from "../../api/stores.ts";
import type { Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { csiKeyPrefix, csiStoreName as name, type CsiNeed, type CsiRecord } from "../../model/storage/csi.ts";
import type { Entropy } from "../../ports/entropy.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { csiRecordSchema } from "../../wire/schemas/csi.ts";
import { volumeName } from "../../model/deployment/template.ts";

export interface RecordKey {
  readonly namespace: string;
  readonly key: string;
}

export interface CsiRecordsPorts {
  readonly stores: Pick<StoresApi, "get" | "put" | "remove" | "values">;
  readonly entropy: Entropy;
}

const attemptsMax = 10;

export function recordKeyOf(namespace: string, need: CsiNeed, replica: number): RecordKey {
  return need.id === undefined
    ? { namespace, key: `${need.owner}:${volumeName(need, replica)}` }
    : recordKeyOfId(namespace, need.driver, need.id);
}

/** All deployments of a namespace that name the same `id` share one record. */
export function recordKeyOfId(namespace: string, driver: string, id: string): RecordKey {
  return { namespace, key: `id@${digestOf(driver, id)}` };
}

export function digestOf(...parts: readonly string[]): string {
  return sha256Hex(JSON.stringify(parts)).slice(0, 24);
}

/** All methods reject with ProblemError while the store has no quorum, unless they allow a stale read. */
export class CsiRecords {
  readonly #ports: CsiRecordsPorts;

  constructor(ports: CsiRecordsPorts) {
    this.#ports = ports;
  }

  async read(
    { namespace, key }: RecordKey,
    stale = false,
  ): Promise<{ readonly record?: CsiRecord; readonly version?: number }> {
    const found = unlessMissing(
      await this.#ports.stores.get({ namespace, name }, csiKeyPrefix + key, { stale }),
    );
    if (found === undefined) return {};
    return {
      record: v.parse(csiRecordSchema, JSON.parse(Buffer.from(found.bytes).toString())),
      version: found.version,
    };
  }

  async list(
    namespace: string,
    stale = false,
  ): Promise<readonly (RecordKey & { readonly record: CsiRecord })[]> {
    const { values = [] } =
      unlessMissing(await this.#ports.stores.values({ namespace, name }, { stale, prefix: csiKeyPrefix })) ??
      {};
    const listed = [];
    for (const value of values) {
      const key = value.key.slice(csiKeyPrefix.length);
      const { record } = await this.read({ namespace, key }, stale);
      if (record !== undefined) listed.push({ namespace, key, record });
    }
    return listed;
  }

  /** Replaces a record by compare-and-swap, and calls `change` again after a conflict. Undefined removes it. */
  async update<Next extends CsiRecord | undefined>(
    at: RecordKey,
    change: (record: CsiRecord | undefined) => Next | Promise<Next>,
  ): Promise<Next> {
    const { stores, entropy } = this.#ports;
    const store = { namespace: at.namespace, name };
    const key = csiKeyPrefix + at.key;
    for (let attempt = 1; ; attempt++) {
      const { record, version } = await this.read(at);
      const next = await change(record);
      if (next === record) return next;
      const conditions = version === undefined ? { ifAbsent: true } : { ifVersion: version };
      const options = { requestId: entropy.bytes(16).toHex() };
      // Some drivers put credentials into a volume's context.
      const written = await (next === undefined
        ? stores.remove(store, key, conditions, options)
        : stores.put(
            store,
            { key, bytes: Buffer.from(JSON.stringify(next)), secret: true },
            conditions,
            options,
          ));
      if (written.ok) return next;
      if (written.error.code !== "changed" || attempt === attemptsMax) throw new ProblemError(written.error);
    }
  }
}

function unlessMissing<T>(outcome: Outcome<T, Problem>): T | undefined {
  if (outcome.ok) return outcome.value;
  if (outcome.error.code === "not-found") return undefined;
  throw new ProblemError(outcome.error);
}
