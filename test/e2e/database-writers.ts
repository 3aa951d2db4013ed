/**
 * The deployment `db`, with one container for each database. A writer in each container inserts rows, and
 * records every acknowledged row in a directory outside all machines.
 */
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { databaseImage, type Database } from "./database-image.ts";
import { pushExampleImages } from "./example-images.ts";
import { registryHost, type Fleet } from "./fleet.ts";

const wallClockMs: Readonly<Record<Database, string>> = {
  postgresql: "extract(epoch FROM clock_timestamp()) * 1000",
  mariadb: "unix_timestamp(sysdate(3)) * 1000",
  sqlite: "(julianday() - 2440587.5) * 86400000",
};

/** Each client stops at its first error, so a SELECT runs only after the INSERT before it has committed. */
const script = `(
  writer=$(head -c 8 /proc/sys/kernel/random/uuid)
  until echo 'CREATE TABLE IF NOT EXISTS written (token varchar(32) PRIMARY KEY, body text);' | $0-sql 2>/dev/null
  do sleep 0.2; done
  body=$(seq -s , 100) n=0
  while :; do
    n=$((n + 1))
    echo "INSERT INTO written VALUES ('$writer-$n', '$body'); SELECT '$writer-$n', $1;" || exit
    usleep 50000
  done | $0-sql >>/notes/$0
  # PostgreSQL treats the failure of any child process as a crash.
  true
) &
exec $0-serve`;

interface Row {
  readonly token: string;
  /** Identifies one start of the container. */
  readonly writer: string;
  readonly atMs: number;
}

export class DatabaseWriters {
  readonly #fleet: Fleet;
  readonly #databases: readonly Database[];
  readonly #notes: string;

  private constructor(fleet: Fleet, databases: readonly Database[]) {
    this.#fleet = fleet;
    this.#databases = databases;
    this.#notes = join(fleet.directory, "notes");
  }

  /** Pushes the image `databases:1`. */
  static async prepare(fleet: Fleet, databases: readonly Database[]): Promise<DatabaseWriters> {
    const writers = new DatabaseWriters(fleet, databases);
    mkdirSync(writers.#notes);
    for (const database of databases) {
      writeFileSync(join(writers.#notes, database), "");
      chmodSync(join(writers.#notes, database), 0o666);
    }
    await pushExampleImages(fleet, { "databases:1": databaseImage(databases) });
    return writers;
  }

  /** Writes the manifest with additional fields, and returns its path. The last release has no shared bind mounts. */
  manifest(fields: Readonly<Record<string, unknown>>, { shared } = { shared: true }): string {
    const containers = this.#databases.map((name) => ({
      name,
      image: `${registryHost}/databases:1`,
      command: ["sh", "-c", script, name, wallClockMs[name]],
      mounts: [`${name}:/data`, { bind: this.#notes, target: "/notes", shared }],
      stopSignal: name === "postgresql" ? "SIGINT" : "SIGTERM",
    }));
    const path = join(this.#fleet.directory, "db.json");
    writeFileSync(path, JSON.stringify({ name: "db", containers, ...fields }));
    return path;
  }

  async apply(machine: string, fields: Readonly<Record<string, unknown>>): Promise<void> {
    await this.#fleet.text(machine, "apply", "-f", this.manifest(fields), "--wait", "--timeout", "5m");
    await this.untilWritten();
  }

  get machines(): readonly string[] {
    return [...new Set(this.#fleet.containers("db").map(({ machine }) => machine))];
  }

  get rowCount(): number {
    return this.#databases.flatMap((database) => this.#rows(database)).length;
  }

  /** The number of times that the most often started database has begun to acknowledge rows. */
  get starts(): number {
    return Math.max(...this.#databases.map((database) => this.#writers(database).length));
  }

  /** Returns the key of the last acknowledged row. */
  lastToken(database: Database): string {
    return defined(this.#rows(database).at(-1), "an acknowledged row").token;
  }

  /** Waits until every database has acknowledged a row after `sinceMs`, and returns when that was. */
  async untilWritten(sinceMs = Date.now()): Promise<number> {
    const rows = this.#databases.map((database) =>
      waitFor(
        `${database} accepts writes`,
        () =>
          this.#rows(database).find(({ atMs }) => atMs > sinceMs) ??
          notYet(`db runs on [${this.machines.join()}]`),
      ),
    );
    return Math.max(...(await Promise.all(rows)).map(({ atMs }) => atMs));
  }

  /** Returns the used space of the file system with the databases. */
  async usedBytes(machine: string): Promise<number> {
    const table = await this.#fleet.text(machine, "exec", "db", "--", "df", "-Pk", "/data");
    return 1024 * Number(table.split("\n")[1]?.split(/ +/)[2]);
  }

  /** Returns the longest gap between two rows of any database, among the gaps that ended after `sinceMs`. */
  longestPauseMs(sinceMs: number): number {
    const gaps = this.#databases.flatMap((database) =>
      this.#rows(database).flatMap(({ atMs }, index, rows) =>
        atMs < sinceMs ? [] : atMs - (rows[index - 1]?.atMs ?? atMs),
      ),
    );
    return Math.max(0, ...gaps);
  }

  /** Returns a line for each database with lost rows, a second writer or a failed integrity check. */
  async problems(machine: string): Promise<readonly string[]> {
    return (await Promise.all(this.#databases.map((database) => this.#problemsOf(machine, database)))).flat();
  }

  async #problemsOf(machine: string, database: Database): Promise<readonly string[]> {
    const acknowledged = this.#rows(database);
    const queries = `echo 'SELECT token FROM written;' | $0-sql && { echo integrity; $0-check 2>&1; true; }`;
    const output = await waitFor(`${database} responds`, async () => {
      const ran = await this.#fleet.on(
        machine,
        "exec",
        "db",
        "-c",
        database,
        "--",
        "sh",
        "-c",
        queries,
        database,
      );
      return ran.code === 0 ? ran.out : notYet(ran.errors);
    });
    const [tokens = "", integrity] = output.split("integrity\n");
    const stored = new Set(tokens.split("\n"));
    const lost = acknowledged.filter(({ token }) => !stored.has(token));
    const writers = this.#writers(database);
    return [
      ...(lost.length === 0
        ? []
        : [`${database} lost ${lost.length} acknowledged rows, from ${lost[0]?.token} on`]),
      ...(new Set(writers).size === writers.length ? [] : [`${database} had two writers: ${writers.join()}`]),
      ...(integrity === "ok\n" ? [] : [`${database} failed its integrity check: ${integrity}`]),
    ];
  }

  /** Returns the writers in the order of their rows. A writer appears twice only if another one overlapped it. */
  #writers(database: Database): readonly string[] {
    return this.#rows(database)
      .map(({ writer }) => writer)
      .filter((writer, index, all) => writer !== all[index - 1]);
  }

  #rows(database: Database): readonly Row[] {
    const lines = readFileSync(join(this.#notes, database), "utf8").matchAll(
      /^((\w{8})-\d+)[|\t]([\d.]+)\n/gm,
    );
    return [...lines].map(([, token = "", writer = "", atMs]) => ({ token, writer, atMs: Number(atMs) }));
  }
}
