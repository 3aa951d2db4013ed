# Runs PostgreSQL, and creates the database on the first start.
set -eu
if [ ! -d /data/current ]; then
  rm -rf /data/new
  initdb /data/new --locale=C.UTF-8 --data-checksums --auth-local=peer --auth-host=scram-sha-256 --no-sync
  echo 'host wiki wiki all scram-sha-256' >>/data/new/pg_hba.conf
  postgres --single -D /data/new -c exit_on_error=on -c log_error_verbosity=terse postgres >/dev/null <<'SQL'
DO $$ BEGIN EXECUTE format('CREATE USER wiki PASSWORD %L', pg_read_file('/run/secrets/db-password')); END $$
CREATE DATABASE wiki OWNER wiki
SQL
  # A power loss leaves either a complete database or none.
  sync -f /data
  mv /data/new /data/current
  sync /data
fi
# In a new container, another process can have the PID of the old server.
rm -f /data/current/postmaster.pid
# By default, crash recovery syncs each file separately, and each sync waits for the second copy.
exec postgres -D /data/current -h '*' -c recovery_init_sync_method=syncfs
