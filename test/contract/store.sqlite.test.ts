import { Database } from "bun:sqlite";
import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
  openSync,
  closeSync,
} from "node:fs";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SqliteStore, storeFileName } from "../../src/adapters/stores/sqlite-store.ts";
import { migrate } from "../../src/migrations/migrate.ts";
import { defined } from "../../src/model/assert.ts";
import { currentFormat, formatIn, StoreError } from "../../src/ports/store.ts";
import { decode, encode } from "../../src/wire/encoding/codec.ts";
import { rounds } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { runStoreSuite } from "./store-suite.ts";

const root = mkdtempSync(join(tmpdir(), "muster-store-"));
const disk = join(root, "disk");
let isMounted = false;
let directories = 0;

beforeAll(() => {
  mkdirSync(disk);
  isMounted = run(["mount", "-t", "tmpfs", "-o", "size=48m", "tmpfs", disk]);
  if (!isMounted && process.env["CI"] === "true")
    throw new Error("no tmpfs can be mounted, which CI must be able to");
});

afterAll(() => {
  if (isMounted) run(["umount", disk]);
  rmSync(root, { recursive: true, force: true });
});

function run(command: readonly string[]): boolean {
  return Bun.spawnSync([...command], { stderr: "inherit" }).success;
}

function newDirectory(): string {
  return join(disk, String(directories++));
}

/** Fills the disk, and returns a function that frees the space. */
async function fillDisk(): Promise<() => Promise<void>> {
  const path = join(disk, "filler");
  const descriptor = openSync(path, "w");
  const block = new Uint8Array(64 * 1024);
  try {
    while (writeSync(descriptor, block) === block.length);
  } catch (error) {
    expect(error).toMatchObject({ code: "ENOSPC" });
  } finally {
    closeSync(descriptor);
  }
  return async () => rmSync(path);
}

runStoreSuite("sqlite", async () => {
  const directory = newDirectory();
  return {
    store: SqliteStore.open(directory),
    open: async () => SqliteStore.open(directory),
    fill: isMounted ? fillDisk : undefined,
    dispose: async () => rmSync(directory, { recursive: true, force: true }),
  };
});

describe("sqlite store", () => {
  test("only the owner can read the files, whatever the directory's mode", async () => {
    const directory = newDirectory();
    mkdirSync(directory, { mode: 0o755 });
    const store = SqliteStore.open(directory);
    await store.commit([{ kind: "put", table: "node", key: "a", value: new Uint8Array(1) }]);
    for (const name of [storeFileName, `${storeFileName}-wal`])
      expect(statSync(join(directory, name)).mode & 0o777).toBe(0o600);
    await store.close();
  });

  const refusal = (directory: string): StoreError => {
    try {
      SqliteStore.open(directory);
    } catch (error) {
      if (error instanceof StoreError) return error;
      throw error;
    }
    throw new Error("expected a StoreError, and it opened");
  };

  test("a second process gets an error that names the PID holding the store", async () => {
    const directory = newDirectory();
    const writer = Bun.spawn([process.execPath, writerPath, directory], {
      stdin: "pipe",
      stdout: "pipe",
      stderr: "inherit",
    });
    const first = await firstLine(writer.stdout);
    expect(first).toBe("1");
    const error = refusal(directory);
    expect(error.info).toMatchObject({ code: "locked", holderPid: writer.pid });
    expect(error.message).toContain(String(writer.pid));
    writer.kill("SIGKILL");
    await writer.exited;
    await SqliteStore.open(directory).close();
  });

  test.each([
    ["format number", `INSERT INTO records VALUES ('format', '', CAST('${currentFormat + 1}' AS BLOB))`],
    ["schema", "PRAGMA user_version = 3; DROP TABLE records"],
  ])("a database with a newer %s is refused, and no file changes", async (_what, change) => {
    const directory = newDirectory();
    await SqliteStore.open(directory).close();
    const database = new Database(join(directory, storeFileName));
    database.run(change);
    database.close();
    writeFileSync(join(directory, "muster.pid"), "123");
    const files = () => fs.readdirSync(directory).map((name) => [name, readFileSync(join(directory, name))]);
    const before = files();
    expect(refusal(directory).info).toEqual({ code: "newer-format" });
    expect(files()).toEqual(before);
  });

  test("a power cut at any point of a migration leaves the old format or the new one", async () => {
    const [directory, names] = [newDirectory(), Array.from({ length: 400 }, (_, at) => `space-${at}`)];
    const old = SqliteStore.open(directory);
    const pairs = encode(names.map((name) => [name, 1]));
    await old.commit([{ kind: "put", table: "node", key: "known-namespaces", value: pairs }]);
    await old.close();
    const store = SqliteStore.open(directory);
    await migrate(store);
    const database = readFileSync(join(directory, storeFileName));
    const wal = readFileSync(join(directory, `${storeFileName}-wal`));
    await store.close();

    const states = new Map<number, unknown>();
    for (let length = 0; length < wal.length + 1_000; length += 1_000) {
      const copy = newDirectory();
      mkdirSync(copy);
      writeFileSync(join(copy, storeFileName), database);
      writeFileSync(join(copy, `${storeFileName}-wal`), wal.subarray(0, length));
      const opened = SqliteStore.open(copy);
      const known = async () => decode(defined(await opened.get("node", "known-namespaces"), "the record"));
      const [format, found] = [formatIn(await opened.get("format", "")), await known()];
      expect(found).toEqual(states.getOrInsert(format, found));
      await migrate(opened);
      expect(await known()).toEqual(names.map((name) => ({ name, isOpen: false, reopenings: 0 })));
      await opened.close();
      rmSync(copy, { recursive: true });
    }
    expect([...states.keys()]).toEqual([0, currentFormat]);
    expect(states.get(0)).toEqual(decode(pairs));
  });

  test("a store opens on a full disk while another process takes every freed block", async () => {
    const directory = newDirectory();
    const first = SqliteStore.open(directory);
    first.setAside();
    await first.close();
    const empty = await fillDisk();
    try {
      // The other process runs between the opening of a file and the write.
      const write = fs.writeFileSync;
      using spy = spyOn(fs, "writeFileSync").mockImplementation((path, data, options) => {
        write(path, "", options);
        Bun.spawnSync(["cp", "/dev/zero", join(directory, "other")]);
        write(path, data, options);
      });
      await SqliteStore.open(directory).close();
      expect(spy).toHaveBeenCalled();
    } finally {
      await empty();
    }
  });

  test("reserved space allows commits on a full disk, also after a restart", async () => {
    const directory = newDirectory();
    let store = SqliteStore.open(directory);
    // Appends many entries and compacts all but the latest, as Raft does.
    const commitAll = async (label: string): Promise<void> => {
      for (let index = 1; index <= 3_000; index++) {
        const entries = [new Uint8Array(1_000).fill(index)];
        await store.commit([
          { kind: "append", group: label, firstIndex: index, entries },
          { kind: "compact", group: label, throughIndex: index - 100 },
        ]);
      }
      await store.commit([{ kind: "drop-log", group: label }]);
    };
    await store.commit([{ kind: "put", table: "node", key: "a", value: new Uint8Array(1) }]);
    store.setAside();
    // Growth uses up the database's free pages, so the space is reserved again.
    await store.commit([{ kind: "put", table: "node", key: "b", value: new Uint8Array(1_000_000) }]);
    store.setAside();
    expect(store.hasFreeSpace()).toBe(true);
    const empty = await fillDisk();
    try {
      expect(store.hasFreeSpace()).toBe(false);
      await commitAll("first");
      await store.close();
      store = SqliteStore.open(directory);
      await commitAll("second");
      expect(await store.get("node", "a")).toEqual(new Uint8Array(1));
    } finally {
      await store.close();
      await empty();
      rmSync(directory, { recursive: true });
    }
  });

  test("no data of a deleted deployment remains in any file", async () => {
    const directory = join(root, "gone");
    const store = SqliteStore.open(directory);
    const secret = "PASSWORD=hunter2";
    const value = Buffer.from(`${secret}${"-".repeat(6_000)}`);
    const files = () =>
      [storeFileName, `${storeFileName}-wal`].map((name) => readFileSync(join(directory, name)));
    const holders = () => files().filter((file) => file.includes(secret)).length;
    await store.commit([
      { kind: "append", group: "g", firstIndex: 1, entries: [value, value] },
      { kind: "put", table: "snapshots", key: "g", value },
    ]);
    store.setAside();
    expect(holders()).toBeGreaterThan(0);
    await store.commit([
      { kind: "delete", table: "snapshots", key: "g" },
      { kind: "drop-log", group: "g" },
    ]);
    store.setAside();
    expect(holders()).toBe(0);
    expect(files()[1]?.length).toBeGreaterThan(6_000_000);
    await store.close();
  });

  test("a replaced record is scrubbed automatically, and the files stay consistent for the next agent", async () => {
    const [directory, copy] = [newDirectory(), newDirectory()];
    const store = SqliteStore.open(directory);
    const put = (text: string) =>
      store.commit([{ kind: "put", table: "directory", key: "charter", value: Buffer.from(text) }]);
    const names = [storeFileName, `${storeFileName}-wal`];
    const isKept = () => names.some((name) => readFileSync(join(directory, name)).includes("hunter2"));
    try {
      for (let version = 0; version < 5; version++) await put(`PASSWORD=hunter2 ${version}`);
      await put("deleted");
      expect(isKept()).toBe(true);
      await waitFor("the old value is overwritten", async () => (isKept() ? undefined : true));
      await put("later");
      cpSync(directory, copy, { recursive: true });
    } finally {
      await store.close();
    }
    const next = SqliteStore.open(copy);
    expect(new TextDecoder().decode(await next.get("directory", "charter"))).toBe("later");
    await next.close();
  });

  test("a file that is not a database is reported as corrupt", () => {
    const directory = newDirectory();
    mkdirSync(directory);
    writeFileSync(
      join(directory, storeFileName),
      "not a database, and long enough to be seen as none".repeat(100),
    );
    expect(refusal(directory).info.code).toBe("corrupt");
  });

  test("a truncated store is reported as corrupt, not empty", async () => {
    const directory = newDirectory();
    const store = SqliteStore.open(directory);
    const value = new Uint8Array(200_000).fill(1);
    await store.commit([{ kind: "put", table: "node", key: "a", value }]);
    await store.close();
    truncateSync(join(directory, storeFileName), 20_000);
    // On a disk this small, the WAL survives close. It contains the lost pages and would repair the store.
    rmSync(join(directory, `${storeFileName}-wal`));
    const codes: string[] = [];
    try {
      const damaged = SqliteStore.open(directory);
      await damaged.get("node", "a").catch((error: unknown) => {
        if (error instanceof StoreError) codes.push(error.info.code);
      });
      await damaged.close();
    } catch (error) {
      if (error instanceof StoreError) codes.push(error.info.code);
    }
    expect(codes).toEqual(["corrupt"]);
  });

  test("acknowledged commits survive kill -9", async () => {
    const directory = join(root, "killed");
    let acknowledged = 0;
    for (let round = 0; round < rounds(7, 100); round++) {
      const writer = Bun.spawn([process.execPath, writerPath, directory], {
        stdin: "pipe",
        stdout: "pipe",
        stderr: "inherit",
      });
      const least = acknowledged + 1 + (round % 7);
      acknowledged = await killAfter(writer, least);
      const store = SqliteStore.open(directory);
      const last = Number(new TextDecoder().decode(await store.get("node", "counter")));
      const entries = await store.readLog("g");
      await store.close();
      expect(last).toBeGreaterThanOrEqual(acknowledged);
      // The record and the entry were written in one commit, so they must agree.
      expect(entries.at(-1)?.index).toBe(last);
      expect(entries.length).toBe(last);
    }
  });
});

const writerPath = join(import.meta.dir, "store.sqlite-writer.ts");

async function firstLine(stream: ReadableStream<Uint8Array>): Promise<string> {
  for await (const chunk of stream) return new TextDecoder().decode(chunk).split("\n")[0] ?? "";
  return "";
}

/** Kills the writer once it has acknowledged `least`. Returns the last number that it acknowledged. */
async function killAfter(writer: Bun.Subprocess<"pipe", "pipe", "inherit">, least: number): Promise<number> {
  let text = "";
  const decoder = new TextDecoder();
  for await (const chunk of writer.stdout) {
    text += decoder.decode(chunk);
    if (lastNumber(text) >= least) writer.kill("SIGKILL");
  }
  await writer.exited;
  return lastNumber(text);
}

function lastNumber(text: string): number {
  return Number(text.slice(0, text.lastIndexOf("\n")).split("\n").at(-1));
}
