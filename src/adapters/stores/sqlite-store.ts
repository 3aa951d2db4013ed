/**
 * The node's local database (the `Store` port): one SQLite file, in WAL mode with an fsync on every commit.
 * Commits from one iteration of the event loop share a transaction and an fsync (group commit), which makes
 * many Raft groups on one node cheap. The fsync runs on the main thread: it takes a fraction of a
 * millisecond, less than a round trip to a worker thread.
 */
import { Database, SQLiteError } from "bun:sqlite";
import {
  chmodSync,
  closeSync,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { StoreError, type Store, type StoreTable, type StoreWrite } from "../../ports/store.ts";
import {
  preallocateWal,
  hasFreeSpace,
  keepFreePages,
  keepWalIfLowOnSpace,
  availableBytes,
} from "./disk-reserve.ts";
import { SqliteTables } from "./sqlite-tables.ts";
import { wipeWal } from "./wal-wipe.ts";

export const storeFileName = "muster.db";
/** Contains the PID of the process that has the database open. Meaningless while the database is closed. */
const pidFileName = "muster.pid";
/**
 * Delay between a commit and the wiping of the old data from the WAL (wal-wipe.ts). Commits within the delay
 * share one wipe, so a busy node pays a few fsyncs per interval, and an idle node none.
 */
const wipeAfterMs = 5_000;

interface Pending {
  readonly writes: readonly StoreWrite[];
  readonly done: PromiseWithResolvers<void>;
}

export class SqliteStore implements Store {
  readonly #path: string;
  readonly #database: Database;
  readonly #tables: SqliteTables;
  #pending: Pending[] = [];
  #isClosed = false;
  /**
   * True if the WAL may contain deleted data. Initially true, because the previous agent may have been
   * killed.
   */
  #isStale = true;
  #wipeTimer: ReturnType<typeof setTimeout> | undefined;

  private constructor(path: string, database: Database, tables: SqliteTables) {
    this.#path = path;
    this.#database = database;
    this.#tables = tables;
  }

  /**
   * Opens the database, creating the directory and file if needed. Throws StoreError `locked`, `newer-format`,
   * `corrupt` or `failed`.
   */
  static open(directory: string): SqliteStore {
    const path = join(directory, storeFileName);
    let database: Database | undefined;
    try {
      mkdirSync(directory, { recursive: true, mode: 0o700 });
      // Restrict the file to its owner: specs contain secrets, and other users may have access to the
      // directory. The WAL inherits the file mode.
      closeSync(openSync(path, "a", 0o600));
      chmodSync(path, 0o600);
      database = new Database(path, { create: true, strict: true });
      const tables = new SqliteTables(database);
      const pidPath = join(directory, pidFileName);
      // The PID file is written only after the directory's fsync. If the PID file exists, the database file's
      // directory entry is therefore already durable.
      if (!existsSync(pidPath)) syncDirectory(directory);
      writePid(pidPath);
      return new SqliteStore(path, database, tables);
    } catch (error) {
      database?.close();
      if (error instanceof SQLiteError && error.code?.startsWith("SQLITE_BUSY"))
        throw lockedError(directory, path, error);
      throw storeErrorOf(error, path, "open the node's database");
    }
  }

  commit(writes: readonly StoreWrite[]): Promise<void> {
    if (this.#isClosed) return Promise.reject(closedError());
    const done = Promise.withResolvers<void>();
    this.#pending.push({ writes, done });
    if (this.#pending.length === 1) setImmediate(() => this.#flush());
    return done.promise;
  }

  availableBytes(): number {
    return availableBytes(dirname(this.#path));
  }

  hasFreeSpace(): boolean {
    return hasFreeSpace(dirname(this.#path));
  }

  /**
   * Replenishes the disk space reserved for later commits, and wipes the remains of deleted records. Throws
   * StoreError `full`.
   */
  setAside(): void {
    if (this.#isClosed) return;
    try {
      preallocateWal(`${this.#path}-wal`);
      keepFreePages(this.#database);
      this.#wipe();
    } catch (error) {
      throw storeErrorOf(error, this.#path, "reserve disk space for the node's database");
    }
  }

  async get(table: StoreTable, key: string): Promise<Uint8Array | undefined> {
    return this.#read(() => this.#tables.get(table, key));
  }

  async scan(table: StoreTable): Promise<readonly { readonly key: string; readonly value: Uint8Array }[]> {
    return this.#read(() => this.#tables.scan(table));
  }

  async readLog(group: string): Promise<readonly { readonly index: number; readonly value: Uint8Array }[]> {
    return this.#read(() => this.#tables.readLog(group));
  }

  /**
   * Deletes the database's files while still holding its file lock. Only `close` may be called afterwards.
   */
  removeFiles(): void {
    const directory = dirname(this.#path);
    for (const name of [storeFileName, `${storeFileName}-wal`, `${storeFileName}-shm`, pidFileName])
      rmSync(join(directory, name), { force: true });
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#flush();
    this.#isClosed = true;
    this.#tryToWipe();
    this.#tables.close();
    keepWalIfLowOnSpace(this.#database, dirname(this.#path));
    this.#database.close();
  }

  #wipe(): void {
    if (this.#isStale) wipeWal(this.#database, `${this.#path}-wal`);
    this.#isStale = false;
  }

  #tryToWipe(): void {
    clearTimeout(this.#wipeTimer);
    this.#wipeTimer = undefined;
    try {
      this.#wipe();
    } catch {
      // Ignore the error. The next call of `setAside` retries the wipe, and throws if that fails too.
    }
  }

  #read<T>(query: () => T): T {
    if (this.#isClosed) throw closedError();
    try {
      return query();
    } catch (error) {
      throw storeErrorOf(error, this.#path, "read the node's database");
    }
  }

  /**
   * Writes all pending commits in one transaction. They fail together, because a later commit may depend on
   * an earlier one.
   */
  #flush(): void {
    const pending = this.#pending;
    if (pending.length === 0) return;
    this.#pending = [];
    try {
      this.#tables.begin();
      for (const { writes } of pending) for (const write of writes) this.#tables.apply(write);
      this.#tables.commit();
    } catch (error) {
      // After some errors, SQLite has already rolled back.
      if (this.#database.inTransaction) this.#tables.rollback();
      const reason = storeErrorOf(error, this.#path, "write to the node's database");
      for (const { done } of pending) done.reject(reason);
      return;
    }
    this.#isStale = true;
    this.#wipeTimer ??= setTimeout(() => this.#tryToWipe(), wipeAfterMs).unref();
    for (const { done } of pending) done.resolve();
  }
}

/**
 * Overwrites the file in place, because on a full disk another process could take a freed block. The text must not
 * end with a newline: after a downgrade, the last release would then discard its record of the node's volumes.
 */
function writePid(path: string): void {
  const text = String(process.pid);
  writeFileSync(path, text, { flag: existsSync(path) ? "r+" : "w" });
  truncateSync(path, text.length);
}

/** A new file's directory entry is durable only after an fsync of the directory. */
function syncDirectory(directory: string): void {
  const descriptor = openSync(directory, "r");
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

function lockedError(directory: string, path: string, cause: unknown): StoreError {
  const pidPath = join(directory, pidFileName);
  const holderPid = holderOf(pidPath);
  if (holderPid === undefined)
    return new StoreError(`${path} is in use by another process`, { code: "locked", path }, { cause });
  return new StoreError(
    `${path} is in use by process ${holderPid}, since ${sinceOf(pidPath)}`,
    { code: "locked", path, holderPid },
    { cause },
  );
}

function holderOf(pidPath: string): number | undefined {
  try {
    const pid = Number(readFileSync(pidPath, "utf8"));
    return Number.isSafeInteger(pid) && pid > 0 ? pid : undefined;
  } catch {
    // The process that has locked the database has not written its PID yet.
    return undefined;
  }
}

/**
 * Returns when the database was locked: the mtime of the PID file, which is written once, right after
 * locking.
 */
function sinceOf(pidPath: string): string {
  return `${statSync(pidPath).mtime.toISOString().slice(0, 19)}Z`;
}

function closedError(): StoreError {
  return new StoreError("the local database is closed", { code: "closed" });
}

function storeErrorOf(error: unknown, path: string, attempt: string): unknown {
  if (!(error instanceof Error)) return error;
  const code = error instanceof SQLiteError || "code" in error ? String(error.code) : "";
  const message = `cannot ${attempt} at ${path}: ${error.message}`;
  const options = { cause: error };
  if (code === "SQLITE_FULL" || code === "ENOSPC")
    return new StoreError(message, { code: "full", path }, options);
  if (code.startsWith("SQLITE_CORRUPT") || code === "SQLITE_NOTADB")
    return new StoreError(message, { code: "corrupt", path, detail: error.message }, options);
  if (code.startsWith("SQLITE_") || code.startsWith("E"))
    return new StoreError(message, { code: "failed", detail: error.message }, options);
  // Any other error is a bug, and is passed on unchanged.
  return error;
}
