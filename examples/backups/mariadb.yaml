# MariaDB, a nightly backup with restic, and a store for the backups. docs/guides/nightly-backups.md has the steps.
name: db
namespace: shop
image: shop-mariadb:1
command: [bash, /db, serve]
env:
  RESTIC_REPOSITORY: rest:http://store:8080/shop
  RESTIC_PASSWORD_FILE: /run/secrets/restic
  RESTIC_CACHE_DIR: /tmp/restic
mounts: [data:/data]
ports: [3306]
probes:
  readiness: { tcp: 3306, period: 1s }
stopTimeout: 1m
place: { on: [runs!=store] }
files:
  - { path: /run/secrets/restic, from: restic-password }
  - { path: /run/secrets/password, from: db-password }
  # The password is set from the secret on every start.
  - path: /init.sql
    content: |
      CREATE DATABASE IF NOT EXISTS shop;
      EXECUTE IMMEDIATE CONCAT('CREATE OR REPLACE USER shop IDENTIFIED BY ', QUOTE(LOAD_FILE('/run/secrets/password')));
      GRANT ALL ON shop.* TO shop;
  - path: /db
    content: |
      set -euo pipefail
      server=(/usr/sbin/mariadbd --no-defaults --socket=/tmp/db.sock --init-file=/init.sql)
      # Otherwise, every readiness probe would log a warning about an aborted connection.
      server+=(--character-set-server=utf8mb4 --max-allowed-packet=1G --skip-name-resolve --log-warnings=1)
      exec 9</data

      serve() {
        # The server never creates a database, because it would then serve an empty one after its machine is lost.
        trap exit INT TERM
        [ -d /data/current ] || echo "this volume has no database: waiting for /db create or /db restore"
        until [ -d /data/current ]; do sleep 1; done
        flock 9
        exec "${server[@]}" --datadir=/data/current
      }

      # Creates /data/new from the SQL that the given command prints.
      build() {
        mariadb-install-db --no-defaults --datadir=/data/new --auth-root-socket-user=nobody --skip-test-db >/dev/null
        "${server[@]}" --datadir=/data/new --skip-networking &
        until mariadb-admin -S /tmp/db.sock ping &>/dev/null; do kill -0 $!; sleep 1; done
        "$@" | mariadb -S /tmp/db.sock --max-allowed-packet=1G shop
        kill $!
        wait $!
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
image: shop-mariadb:1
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
      MYSQL_PWD=$(cat /run/secrets/password) mariadb-dump -h db -u shop \
        --single-transaction --routines --events --max-allowed-packet=1G shop >/tmp/shop.sql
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
image: shop-mariadb:1
command: [rclone, serve, restic, --addr, ":8080", /data]
mounts: [backups:/data]
ports: [8080]
probes:
  readiness: { tcp: 8080, period: 1s }
place: { on: [runs!=db] }
# The repository has no authentication, so only these deployments may connect to it.
private: true
allow: [shop/backup, shop/db]
