# PostgreSQL, a nightly backup with restic, and a store for the backups. docs/guides/nightly-backups.md has the steps.
name: db
namespace: shop
image: shop-postgresql:1
command: [bash, /db, serve]
env:
  RESTIC_REPOSITORY: rest:http://store:8080/shop
  RESTIC_PASSWORD_FILE: /run/secrets/restic
  RESTIC_CACHE_DIR: /tmp/restic
mounts: [data:/data]
ports: [5432]
probes:
  readiness: { tcp: 5432, period: 1s }
# This signal triggers PostgreSQL's fast shutdown. After SIGTERM, it would wait for its clients to disconnect.
stopSignal: SIGINT
stopTimeout: 1m
place: { on: [runs!=store] }
files:
  - { path: /run/secrets/restic, from: restic-password }
  - { path: /run/secrets/password, from: db-password }
  - path: /db
    content: |
      set -euo pipefail
      PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
      exec 9</data

      serve() {
        # The server never creates a database, because it would then serve an empty one after its machine is lost.
        trap exit INT TERM
        [ -d /data/current ] || echo "this volume has no database: waiting for /db create or /db restore"
        until [ -d /data/current ]; do sleep 1; done
        flock 9
        rm -f /data/current/postmaster.pid
        # The password is set from the secret on every start.
        postgres --single -D /data/current -c exit_on_error=on -c log_error_verbosity=terse postgres >/dev/null <<'SQL'
      DO $$ BEGIN EXECUTE format('ALTER ROLE shop PASSWORD %L', pg_read_file('/run/secrets/password')); END $$
      SQL
        exec postgres -D /data/current -h '*' -k /tmp
      }

      # Creates /data/new from the SQL that the given command prints.
      build() {
        initdb -D /data/new -U postgres --locale C.UTF-8 --auth-local trust --auth-host scram-sha-256 >/dev/null
        echo 'host shop shop all scram-sha-256' >>/data/new/pg_hba.conf
        pg_ctl -D /data/new -s -o "-h '' -k /tmp" start
        psql -q -h /tmp -U postgres -c 'CREATE USER shop' -c 'CREATE DATABASE shop OWNER shop'
        "$@" | psql -q -h /tmp -U postgres -v ON_ERROR_STOP=1 shop >/dev/null
        pg_ctl -D /data/new -s -t 3600 stop
      }

      restore() {
        flock --nonblock 9 || { echo "the database is running: stop it first" >&2; exit 1; }
        rm -rf /data/new
        build "$@"
        [ ! -d /data/current ] || mv /data/current "/data/replaced-$(date +%s)"
        # The server sees the directory only when it is complete.
        sync -f /data
        mv /data/new /data/current
        sync /data
        echo "the database is ready"
      }

      case $1 in
        serve) serve ;;
        restore) restore restic dump "${2:?name a snapshot, or latest}" /tmp/shop.sql ;;
        create) [ ! -d /data/current ] || { echo "the database exists" >&2; exit 1; }; restore true ;;
        *) echo "usage: /db serve | create | restore SNAPSHOT" >&2; exit 2 ;;
      esac
---
name: backup
namespace: shop
image: shop-postgresql:1
command: [bash, /backup]
job: { schedule: "30 2 * * *", timeZone: Europe/Berlin, timeLimit: 2h }
env:
  RESTIC_REPOSITORY: rest:http://store:8080/shop
  RESTIC_PASSWORD_FILE: /run/secrets/restic
  RESTIC_CACHE_DIR: /tmp/restic
files:
  - { path: /run/secrets/restic, from: restic-password }
  - { path: /run/secrets/password, from: db-password }
  - path: /backup
    content: |
      set -euo pipefail
      # Write the dump to a file first, so that restic never stores a partial dump.
      PGPASSWORD=$(cat /run/secrets/password) pg_dump -h db -U shop -f /tmp/shop.sql shop
      restic cat config >/dev/null 2>&1 || restic init
      # Remove any stale lock that a killed run left behind.
      restic unlock
      # Set --host, because every run has a different host name and restic applies its retention policy per host.
      restic backup --host shop /tmp/shop.sql
      restic forget --host shop --keep-daily 7 --keep-weekly 5 --prune
---
# The restic repository, which runs on a different machine from the database.
name: store
namespace: shop
image: shop-postgresql:1
command: [rclone, serve, restic, --addr, ":8080", /data]
mounts: [backups:/data]
ports: [8080]
probes:
  readiness: { tcp: 8080, period: 1s }
place: { on: [runs!=db] }
# The repository has no authentication, so only these deployments may connect to it.
private: true
allow: [shop/backup, shop/db]
