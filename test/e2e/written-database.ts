/**
 * An SQLite database in a lab under continuous writes. Its container records each acknowledged row in a
 * directory outside all machines, so the records survive any power loss.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, mustRun } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { registryHost, type Fleet } from "./fleet.ts";

/**
 * A row of `bulk` fills one page. Each write adds a row and changes one random page. Checkpoints are
 * frequent, so each copy pass has to read the whole database.
 */
const serve = `trap 'exit 0' TERM
if [ ! -e /data/db ]; then
  sqlite3 /data/new "CREATE TABLE written (token); CREATE TABLE bulk (id INTEGER PRIMARY KEY, body);
    INSERT INTO bulk SELECT value, randomblob(4000) FROM generate_series(1, $PAGES); PRAGMA journal_mode = WAL"
  mv /data/new /data/db
fi
while :; do
  echo "BEGIN IMMEDIATE; INSERT INTO written VALUES (hex(randomblob(8)));
    UPDATE bulk SET body = randomblob(4000) WHERE id = (SELECT 1 + abs(random()) % $PAGES); COMMIT;
    SELECT token, (julianday() - 2440587.5) * 86400000 FROM written WHERE rowid = last_insert_rowid();"
  usleep "$PAUSE_US"
done | sqlite3 -bail -cmd '.timeout 10000' -cmd 'PRAGMA wal_autocheckpoint = 16' /data/db >>/notes/rows &
wait $!`;

export class WrittenDatabase {
  readonly #fleet: Fleet;
  readonly #notes: string;
  readonly #program: string;

  private constructor(fleet: Fleet, program: string) {
    this.#program = program;
    this.#fleet = fleet;
    this.#notes = join(fleet.directory, "notes");
  }

  /** Starts the deployment `db` on n1. With `release`, that binary applies the manifest, without a shared bind mount. */
  static async up(
    fleet: Fleet,
    options: { megabytes: number; pauseMs: number; release?: string },
  ): Promise<WrittenDatabase> {
    const database = new WrittenDatabase(fleet, options.release ?? binaryPath);
    mkdirSync(database.#notes);
    writeFileSync(join(database.#notes, "rows"), "");
    const image = { programs: { sqlite3: "sqlite3" }, scripts: { serve }, settings: ["cmd=serve"] };
    await pushExampleImages(fleet, { "db:1": image });
    const manifest = join(fleet.directory, "db.json");
    const env = { PAGES: Math.ceil((options.megabytes * 1e6) / 4096), PAUSE_US: options.pauseMs * 1_000 };
    const mounts = [
      "data:/data",
      { bind: database.#notes, target: "/notes", shared: options.release === undefined },
    ];
    const place = { prefer: ["node=n1"] };
    writeFileSync(
      manifest,
      JSON.stringify({ name: "db", image: `${registryHost}/db:1`, env, mounts, place }),
    );
    await database.apply({});
    return database;
  }

  /** Applies the manifest with additional fields. */
  async apply(fields: Readonly<Record<string, unknown>>): Promise<void> {
    const manifest = join(this.#fleet.directory, "db.json");
    writeFileSync(manifest, JSON.stringify({ ...JSON.parse(readFileSync(manifest, "utf8")), ...fields }));
    await mustRun(
      [this.#program, "apply", "-f", manifest, "--wait", "--timeout=5m"],
      this.#fleet.environment("n1"),
    );
    await this.untilWritten();
  }

  get rowCount(): number {
    return this.#rows().length;
  }

  /** The machines that run the database. More than one is a bug. */
  get machines(): readonly string[] {
    return this.#fleet.containers("db").map(({ machine }) => machine);
  }

  #rows(): readonly { readonly token: string; readonly atMs: number }[] {
    const lines = readFileSync(join(this.#notes, "rows"), "utf8").matchAll(/^([0-9A-F]{16})\|([\d.]+)\n/gm);
    return [...lines].map(([, token = "", atMs]) => ({ token, atMs: Number(atMs) }));
  }

  /** Waits until a new row is acknowledged. */
  async untilWritten(): Promise<void> {
    const nowMs = Date.now();
    await waitFor(
      "the database accepts writes",
      async () => (this.#rows().at(-1)?.atMs ?? 0) > nowMs || notYet(`it runs on [${this.machines.join()}]`),
    );
  }

  /**
   * Returns the longest gap between acknowledged rows, among the gaps that ended after the wall-clock time
   * `sinceMs`.
   */
  longestOutageMs(sinceMs: number): number {
    const times = this.#rows().map(({ atMs }) => atMs);
    return times.reduce(
      (most, at, index) => (at < sinceMs ? most : Math.max(most, at - (times[index - 1] ?? at))),
      0,
    );
  }

  /** Returns the result of SQLite's integrity check, and the acknowledged rows that the database lacks. */
  async check(machine: string): Promise<{ readonly integrity: string; readonly missing: readonly string[] }> {
    const acknowledged = this.#rows();
    // The check reads single pages without readahead, which is slow unless they are cached.
    await this.#fleet.text(machine, "exec", "db", "--", "dd", "if=/data/db", "of=/dev/null", "bs=1M");
    const statements = ["PRAGMA integrity_check", "SELECT token FROM written"];
    const sqlite = ["sqlite3", "-cmd", ".timeout 10000", "/data/db", ...statements];
    const [integrity = "", ...tokens] = (
      await this.#fleet.text(machine, "exec", "db", "--", ...sqlite)
    ).split("\n");
    const held = new Set(tokens);
    return { integrity, missing: acknowledged.map(({ token }) => token).filter((token) => !held.has(token)) };
  }
}
