# SQLite, a nightly backup with restic, and a store for the backups. docs/guides/nightly-backups.md has the steps.
name: db
namespace: shop
image: shop-sqlite:1
command: [bash, /db, serve]
env:
  RESTIC_REPOSITORY: rest:http://store:8080/shop
  RESTIC_PASSWORD_FILE: /run/secrets/restic
  RESTIC_CACHE_DIR: /tmp/restic
mounts: [{ volume: sqlite, target: /data, shared: true }]
probes:
  readiness: { exec: [test, -s, /data/shop.db], period: 2s }
place: { on: [runs!=store] }
files:
  - { path: /run/secrets/restic, from: restic-password }
  - path: /db
    content: |
      set -euo pipefail
      exec 9</data

      serve() {
        # The application must not create the file, because it would then serve an empty database after its machine is lost.
        trap exit TERM
        [ -s /data/shop.db ] || echo "this volume has no database: waiting for /db create or /db restore"
        until [ -s /data/shop.db ]; do sleep 1; done
        flock 9
        # Your application goes here.
        while :; do sleep 1; done
      }

      restore() {
        flock --nonblock 9 || { echo "the database is running: stop it first" >&2; exit 1; }
        rm -f /data/new.db
        "$@"
        [ "$(sqlite3 /data/new.db 'PRAGMA integrity_check')" = ok ]
        # Remove the journals, which belong to the database that is being replaced.
        old=/data/replaced-$(date +%s)
        for file in /data/shop.db*; do [ ! -e "$file" ] || { mkdir -p "$old"; mv "$file" "$old"; }; done
        sync /data/new.db
        mv /data/new.db /data/shop.db
        sync /data
        echo "the database is ready"
      }

      fetch() { restic dump "$1" /tmp/shop.db >/data/new.db; }

      case $1 in
        serve) serve ;;
        restore) restore fetch "${2:?name a snapshot, or latest}" ;;
        create) [ ! -e /data/shop.db ] || { echo "the database exists" >&2; exit 1; }; restore sqlite3 /data/new.db VACUUM ;;
        *) echo "usage: /db serve | create | restore SNAPSHOT" >&2; exit 2 ;;
      esac
---
name: backup
namespace: shop
image: shop-sqlite:1
command: [bash, /backup]
job: { schedule: "30 2 * * *", timeZone: Europe/Berlin, timeLimit: 2h }
env:
  RESTIC_REPOSITORY: rest:http://store:8080/shop
  RESTIC_PASSWORD_FILE: /run/secrets/restic
  RESTIC_CACHE_DIR: /tmp/restic
mounts: [{ volume: sqlite, target: /data, shared: true }]
place: { on: [runs!=store] }
files:
  - { path: /run/secrets/restic, from: restic-password }
  - path: /backup
    content: |
      set -euo pipefail
      # Let SQLite create the copy, because copying its files during a write gives an inconsistent result.
      test -s /data/shop.db
      rm -f /tmp/shop.db
      sqlite3 -cmd ".timeout 60000" /data/shop.db "VACUUM INTO '/tmp/shop.db'"
      restic cat config >/dev/null 2>&1 || restic init
      # Remove any stale lock that a killed run left behind.
      restic unlock
      # Set --host, because every run has a different host name and restic applies its retention policy per host.
      restic backup --host shop /tmp/shop.db
      restic forget --host shop --keep-daily 7 --keep-weekly 5 --prune
---
# The restic repository, which runs on a different machine from the database.
name: store
namespace: shop
image: shop-sqlite:1
command: [rclone, serve, restic, --addr, ":8080", /data]
mounts: [backups:/data]
ports: [8080]
probes:
  readiness: { tcp: 8080, period: 1s }
place: { on: [runs!=db] }
# The repository has no authentication, so only these deployments may connect to it.
private: true
allow: [shop/backup, shop/db]
