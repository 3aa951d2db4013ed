/**
 * The port for a node's local database: tables of small records, and one append-only log per Raft group.
 *
 * An adapter's `open` opens the database in a directory. The agent reads the database once at startup, and
 * from then on the node's driver writes to it. Only one process can have the database open.
 *
 * Guarantees:
 * - A `commit` is atomic, and resolves only once its writes would survive a power loss.
 * - Commits take effect in call order.
 * - An adapter may merge pending commits into one disk sync (group commit). To benefit from merging, all Raft
 *   groups on a node share one database.
 * - Reads see only durable data, never a pending commit.
 *
 * Methods reject with StoreError: `locked` or `newer-format` (from `open`), `full` (nothing was written, and
 * the database remains usable), `corrupt`, `closed` or `failed`.
 */
import type { GroupId } from "../model/ids.ts";

/** The format of stored data that this release writes. src/migrations converts all earlier ones. */
export const currentFormat = 6;

export type StoreTable =
  /** One record with an empty key: the format number, in decimal digits. */
  | "format"
  /** Node-wide singleton records. The fleet's secrets are stored elsewhere. */
  | "node"
  /** The promise table, by promise ID. */
  | "promises"
  /** The last output lines of containers that failed on this node, encrypted. */
  | "last-words"
  /**
   * Saved job output, keyed by promise and container. `run-outputs` has the metadata, and `run-lines` has the
   * encrypted lines under the same keys.
   */
  | "run-outputs"
  | "run-lines"
  /**
   * The records that this node stores as a directory node. Entries are keyed by `kind:key:name`, or by
   * `kind:key` for a record with a single entry.
   */
  | "directory"
  /** Audit records of this node and of its neighbours, by minute and ID. */
  | "audit"
  /** The last known fleet members, by node ID, used to rejoin the fleet after a restart. */
  | "members"
  /**
   * Quarantined records from other tables, by `table/key`. This release cannot decode the records, and keeps
   * them for a release that can.
   */
  | "set-aside"
  /** The Raft hard state of each group, by group ID. */
  | "hard-states"
  /** The latest snapshot and the description of each group, by group ID. */
  | "snapshots";

export type StoreWrite =
  | {
      readonly kind: "put";
      readonly table: StoreTable;
      readonly key: string;
      readonly value: Uint8Array;
    }
  | {
      readonly kind: "delete";
      readonly table: StoreTable;
      readonly key: string;
    }
  /** Appends consecutive entries, replacing any existing entries at or after `firstIndex`. */
  | {
      readonly kind: "append";
      readonly group: GroupId;
      readonly firstIndex: number;
      readonly entries: readonly Uint8Array[];
    }
  /** Deletes the entries up to and including `throughIndex`. */
  | {
      readonly kind: "compact";
      readonly group: GroupId;
      readonly throughIndex: number;
    }
  /** Deletes the Raft group's log. The group's records in the tables must be deleted with separate writes. */
  | { readonly kind: "drop-log"; readonly group: GroupId };

/** Returns the number in the record of the table `format`, or 0 without a record. */
export function formatIn(record: Uint8Array | undefined): number {
  return Number(new TextDecoder().decode(record));
}

export function formatWrite(format: number): StoreWrite {
  return { kind: "put", table: "format", key: "", value: new TextEncoder().encode(String(format)) };
}

export interface Store {
  commit(writes: readonly StoreWrite[]): Promise<void>;
  get(table: StoreTable, key: string): Promise<Uint8Array | undefined>;
  /** Returns all records of a table, ordered by key. */
  scan(table: StoreTable): Promise<readonly { readonly key: string; readonly value: Uint8Array }[]>;
  /** Returns the group's log in index order. Empty if the group has no log. */
  readLog(group: GroupId): Promise<readonly { readonly index: number; readonly value: Uint8Array }[]>;
  /**
   * Returns false if the disk has little free space beyond what is reserved for this database. While the
   * result is false, callers must start no new work.
   */
  hasFreeSpace(): boolean;
  /** Returns the available space of the file system that has this database. */
  availableBytes(): number;
  close(): Promise<void>;
}

export type StoreErrorInfo =
  | { readonly code: "full"; readonly path: string }
  | { readonly code: "corrupt"; readonly path: string; readonly detail: string }
  /** The database is already open, in this process or in another. */
  | {
      readonly code: "locked";
      readonly path: string;
      readonly holderPid?: number;
    }
  /** A later release has written the database. Opening it has changed nothing. */
  | { readonly code: "newer-format" }
  | { readonly code: "closed" }
  | { readonly code: "failed"; readonly detail: string };

export class StoreError extends Error {
  override readonly name = "StoreError";
  readonly info: StoreErrorInfo;
  constructor(message: string, info: StoreErrorInfo, options?: { cause?: unknown }) {
    super(message, options);
    this.info = info;
  }
}
