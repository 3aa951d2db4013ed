/**
 * The storage limits of namespaces. They have their own record, apart from the other quotas.
 */
import * as v from "valibot";
import { countSchema, nameSchema } from "../../../wire/schemas/scalars.ts";
import type { Kind } from "./kind.ts";

export interface StorageQuotaEntry {
  readonly name: string;
  readonly atMs: number;
  /** Absent after the limit has been removed. */
  readonly bytes?: number;
}

export const storageQuotas: Kind<StorageQuotaEntry> = {
  schema: v.object({ name: nameSchema, atMs: countSchema, bytes: v.exactOptional(countSchema) }),
  name: ({ name }) => name,
  /** The later entry wins, and on a tie the lower limit. */
  merge(a, b) {
    if (a.atMs !== b.atMs) return a.atMs > b.atMs ? a : b;
    return (a.bytes ?? Infinity) <= (b.bytes ?? Infinity) ? a : b;
  },
  text: ({ name, atMs, bytes }) => JSON.stringify([name, atMs, bytes ?? "none"]),
};
