/**
 * A bank in PostgreSQL, MariaDB and SQLite, for tests of snapshots. In the deployment `db`, each transaction moves
 * money between two accounts, and records the transfer. The deployment `audit` starts the databases on a copy.
 */
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { databaseImage, databases, type Database } from "./database-image.ts";
import { pushExampleImages } from "./example-images.ts";
import { registryHost, type Fleet } from "./fleet.ts";

const accounts = 2_000;
const image = `${registryHost}/databases:1`;

/** Frequent checkpoints keep the data files changing. Otherwise, the log alone would repair any copy. */
const checkpoints: Readonly<Record<Database, string>> = {
  postgresql: "CHECKPOINT;",
  mariadb: "SET GLOBAL innodb_max_dirty_pages_pct = 0; FLUSH TABLES written FOR EXPORT; UNLOCK TABLES;",
  sqlite: "PRAGMA mmap_size = 100000000; PRAGMA wal_checkpoint(TRUNCATE);",
};

/** The table `written` has the accounts. The client stops at its first error, and never reconnects. */
const writer = `(
  until echo 'SELECT 1;' | $0-sql >/dev/null 2>&1; do sleep 0.2; done
  {
    echo 'CREATE TABLE written (id int PRIMARY KEY, balance int, filler text);'
    echo 'CREATE TABLE transfers (id int PRIMARY KEY, payer int, payee int); BEGIN;'
    seq 0 ${accounts - 1} | sed "s/.*/INSERT INTO written VALUES (&, 0, '$(seq -s , 200)');/"
    echo 'COMMIT;'
    n=0
    while :; do
      n=$((n + 1)) payer=$((RANDOM % ${accounts})) payee=$((RANDOM % ${accounts}))
      echo "BEGIN; UPDATE written SET balance = balance - 1 WHERE id = $payer;
        UPDATE written SET balance = balance + 1 WHERE id = $payee;
        INSERT INTO transfers VALUES ($n, $payer, $payee); COMMIT; SELECT 'commit $n';" || exit
      [ $((n % 10)) != 0 ] || echo "$1"
      usleep 40000
    done
  } | $0-sql >>/notes/$0 2>&1
  # PostgreSQL treats the failure of any child process as a crash.
  true
) &
exec $0-serve`;

/** Prints the number of transfers, the last transfer, the number of correct balances, and "ok". */
const queries = `echo 'SELECT count(*) FROM transfers; SELECT max(id) FROM transfers;
  SELECT count(*) FROM (SELECT id FROM (
    SELECT id, balance FROM written UNION ALL SELECT payer, 1 FROM transfers UNION ALL SELECT payee, -1 FROM transfers
  ) entries GROUP BY id HAVING sum(balance) = 0) correct;' | $0-sql 2>&1 && $0-check 2>&1`;

const audit = `$0-serve >/dev/shm/$0.log 2>&1 &
until [ $0 = sqlite ] || echo 'SELECT 1;' | $0-sql >/dev/null 2>&1; do
  kill -0 $! 2>/dev/null || { grep -E 'ERROR|FATAL|PANIC' /dev/shm/$0.log; exit; }
  sleep 0.2
done
${queries}
kill $!
wait`;

/** The last acknowledged transfer of each database. */
export type Commits = ReadonlyMap<Database, number>;

export class Bank {
  readonly #fleet: Fleet;
  readonly #notes: string;

  private constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.#notes = join(fleet.directory, "notes");
  }

  /** Starts both deployments. `fields` are added to the manifest of `db`. */
  static async open(fleet: Fleet, fields: object): Promise<Bank> {
    const bank = new Bank(fleet);
    for (const directory of [bank.#notes, ...databases.map((name) => bank.#copyOf(name))]) {
      mkdirSync(directory);
      chmodSync(directory, 0o777);
    }
    await pushExampleImages(fleet, { "databases:1": databaseImage(databases) });
    await bank.#apply({ name: "db", ...fields }, (name) => ({
      command: ["sh", "-c", writer, name, checkpoints[name]],
      mounts: [`${name}:/data`, { bind: bank.#notes, target: "/notes", shared: true }],
      stopSignal: name === "postgresql" ? "SIGINT" : "SIGTERM",
      // The default seccomp profile denies io_uring.
      allSystemCalls: name === "mariadb",
    }));
    await bank.#apply({ name: "audit" }, (name) => ({
      command: ["sleep", "inf"],
      mounts: [`${bank.#copyOf(name)}:/data`],
    }));
    await waitFor("all clients connect", () => readdirSync(bank.#notes).length === databases.length);
    await bank.untilCommitted();
    return bank;
  }

  commits(): Commits {
    return new Map(databases.map((name) => [name, this.#output(name).match(/^commit \d+$/gm)?.length ?? 0]));
  }

  /** Waits for further commits in every database, which proves that no commit has ever failed. */
  async untilCommitted(): Promise<void> {
    for (const [name, before] of this.commits())
      await waitFor(
        `${name} commits`,
        () => (this.commits().get(name) ?? 0) > before + 2 || notYet(this.#output(name).slice(-300)),
      );
  }

  /** Lets `fill` copy each volume into an empty directory, and returns the defect of each incorrect database. */
  async audit(
    earlier: Commits,
    fill: (volume: Database, directory: string) => Promise<unknown>,
  ): Promise<ReadonlyMap<Database, string>> {
    for (const name of earlier.keys()) {
      const directory = this.#copyOf(name);
      for (const entry of readdirSync(directory)) rmSync(join(directory, entry), { recursive: true });
      await fill(name, directory);
    }
    return this.#defects(earlier, "audit", audit);
  }

  /** Like `audit`, for `db` after a restart. Its clients have then stopped, because their tables exist. */
  auditInPlace(earlier: Commits): Promise<ReadonlyMap<Database, string>> {
    return this.#defects(
      earlier,
      "db",
      `until echo 'SELECT 1;' | $0-sql >/dev/null 2>&1; do sleep 0.2; done; ${queries}`,
    );
  }

  async #defects(
    earlier: Commits,
    deployment: string,
    script: string,
  ): Promise<ReadonlyMap<Database, string>> {
    const defects = new Map<Database, string>();
    for (const [name, commits] of earlier) {
      const out = await this.#fleet.text(
        "n1",
        "exec",
        deployment,
        "-c",
        name,
        "--",
        "sh",
        "-c",
        `${script}; true`,
        name,
      );
      const transfers = Number.parseInt(out, 10);
      if (out !== `${transfers}\n${transfers}\n${accounts}\nok\n` || transfers < commits)
        defects.set(name, `after ${commits} commits: ${out.slice(0, 300)}`);
    }
    return defects;
  }

  async #apply(fields: object, containerOf: (name: Database) => object): Promise<void> {
    const path = join(this.#fleet.directory, "bank.json");
    writeFileSync(
      path,
      JSON.stringify({
        ...fields,
        containers: databases.map((name) => ({ name, image, ...containerOf(name) })),
      }),
    );
    await this.#fleet.text("n1", "apply", "-f", path, "--wait", "--timeout", "5m");
  }

  #output(name: Database): string {
    return readFileSync(join(this.#notes, name), "utf8");
  }

  #copyOf(name: Database): string {
    return join(this.#fleet.directory, `copy-of-${name}`);
  }
}
