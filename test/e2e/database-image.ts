/**
 * An image with Debian's unmodified PostgreSQL, MariaDB and SQLite. scripts/system-tools.sh extracts the servers.
 *
 * For each database, `NAME-serve` runs the server on /data, `NAME-sql` runs the SQL on its standard input, and
 * `NAME-check` prints "ok" if the data is intact.
 */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import type { Image } from "./example-images.ts";

export const databases = ["postgresql", "mariadb", "sqlite"] as const;
export type Database = (typeof databases)[number];

const packages = join(import.meta.dir, "../../.tools/databases");
const versions = join(packages, "usr/lib/postgresql");
const [major = "none"] = existsSync(versions) ? readdirSync(versions) : [];
const postgresql = `usr/lib/postgresql/${major}`;
const postgresUid = 999;

export const databasePrograms = [
  join(packages, postgresql, "bin/postgres"),
  join(packages, "usr/sbin/mariadbd"),
  "sqlite3",
];

interface Part {
  /** Paths in the packages. */
  readonly binaries: readonly string[];
  readonly data: readonly string[];
  readonly scripts: Readonly<Record<"serve" | "sql" | "check", string>>;
}

const parts: Readonly<Record<Database, Part>> = {
  postgresql: {
    binaries: [
      ...["postgres", "initdb", "psql", "pgbench", "pg_amcheck"].map((name) => `${postgresql}/bin/${name}`),
      ...["plpgsql", "dict_snowball", "amcheck"].map((name) => `${postgresql}/lib/${name}.so`),
    ],
    data: [`usr/share/postgresql/${major}`],
    scripts: {
      serve: `if [ ! -e /data/db ]; then
  rm -rf /data/new
  initdb --auth=trust --no-locale --no-sync --data-checksums /data/new
  mv /data/new /data/db
  sync -f /data
fi
# In a new container, another process can have the PID of the old server.
rm -f /data/db/postmaster.pid
exec postgres -D /data/db -c unix_socket_directories= -c listen_addresses=127.0.0.1 -c jit=off "$@"`,
      sql: `exec psql -qAt -v ON_ERROR_STOP=1 "$@"`,
      check:
        "PGOPTIONS=--client-min-messages=warning pg_amcheck --install-missing --heapallindexed postgres\necho ok",
    },
  },
  mariadb: {
    binaries: ["usr/sbin/mariadbd", "usr/bin/mariadb"],
    data: [],
    scripts: {
      serve: `server="mariadbd --no-defaults --socket=/dev/shm/mariadb --tmpdir=/dev/shm --skip-networking --skip-grant-tables
  --innodb-log-file-size=8M --innodb-buffer-pool-size=32M --innodb-stats-persistent=0"
if [ ! -e /data/db ]; then
  rm -rf /data/new
  mkdir /data/new
  echo 'CREATE DATABASE test;' | $server --datadir=/data/new --bootstrap
  mv /data/new /data/db
  sync -f /data
fi
exec $server --datadir=/data/db`,
      sql: "exec mariadb --no-defaults --socket=/dev/shm/mariadb -BN --unbuffered --skip-reconnect test",
      check: "echo 'CHECK TABLE written EXTENDED' | mariadb-sql | cut -f 4 | tr A-Z a-z",
    },
  },
  sqlite: {
    binaries: [],
    data: [],
    scripts: {
      serve: `# The switch to WAL ignores the busy timeout, so no client may open the file before it.
if [ ! -e /data/db ]; then
  sqlite3 /data/new 'PRAGMA journal_mode = WAL'
  mv /data/new /data/db
  sync -f /data
fi
trap 'exit 0' INT TERM
sleep inf &
wait $!`,
      sql: "test -e /data/db\nexec sqlite3 -bail -cmd '.timeout 60000' -cmd 'PRAGMA synchronous = FULL' /data/db",
      check: "echo 'PRAGMA integrity_check' | sqlite-sql",
    },
  },
};

export function databaseImage(wanted: readonly Database[]): Image {
  const binaries = wanted.flatMap((name) => parts[name].binaries);
  const paths = [...binaries, ...wanted.flatMap((name) => parts[name].data)];
  return {
    programs: wanted.includes("sqlite") ? { sqlite3: "sqlite3" } : {},
    files: Object.fromEntries(paths.map((path) => [path, join(packages, path)])),
    mounted: binaries.map((path) => join(packages, path)),
    scripts: Object.fromEntries(
      wanted.flatMap((name) =>
        Object.entries(parts[name].scripts).map(([verb, text]) => [`${name}-${verb}`, text]),
      ),
    ),
    directories: { data: postgresUid },
    settings: [
      "user=postgres",
      "env=PGHOST=127.0.0.1",
      `env=PATH=/bin:/usr/bin:/usr/sbin:/${postgresql}/bin`,
    ],
  };
}
