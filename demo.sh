#!/usr/bin/env bash
# Demonstrates Muster on a single machine: three equal nodes, service discovery by name, and the time to recover
# when machines lose power, including two of the three at once. A database then survives the loss of its machine.
# The registry is stopped before each power cut.
# The demo cleans up after itself. With --stay, the fleet keeps running so that you can explore it.
set -euo pipefail

usage="usage: ./demo.sh [--stay]
  --stay  leave the three machines and their registry running"
stay=no
for argument in "$@"; do
  case $argument in
  --stay) stay=yes ;;
  -h | --help) echo "$usage" && exit 0 ;;
  *) printf 'error: unknown argument %q\n%s\n' "$argument" "$usage" >&2 && exit 2 ;;
  esac
done
source "$(dirname "${BASH_SOURCE[0]}")/scripts/setup.sh"
no_labs=$(why_no_labs)
[ -z "$no_labs" ] || fail "cannot run the demo: $no_labs"
source scripts/system-tools.sh
install_tools_for_agents
install_bun_and_packages

registry=10.99.255.254:5000
export MUSTER_LAB=demo
# The registry uses the lab's directory and network namespace, so `lab down` removes its files and its process.
lab=/var/lib/muster-lab/$MUSTER_LAB
work=$lab/work
muster() { "$root/dist/muster" "$@"; }
cleanup() {
  trap - EXIT INT TERM
  muster lab down >/dev/null 2>&1 || true
}
trap cleanup EXIT
trap 'exit 130' INT TERM

# Prints a command, and then runs it.
show() {
  local word line=
  for word in "$@"; do
    if [[ $word == *' '* ]]; then line+=" '$word'"; else line+=" $word"; fi
  done
  printf '%s$%s%s\n' "$cyan" "$line" "$plain"
  "$@"
}
# Prints a command, and then runs it on a lab machine.
on() {
  local machine=$1
  shift
  show muster lab exec "$machine" -- muster "$@"
}

# Unlike --wait, this check does not include the 5 s trial of a new version.
is_running() { muster lab exec n1 -- muster inspect "$1" --json | grep -E '"ready": ?true' >/dev/null; }

# Repeats a command until it succeeds. The first argument describes the awaited state.
wait_until() {
  local state=$1 deadline=$((SECONDS + 120))
  shift
  until "$@" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] || fail "waited two minutes in vain until $state"
    sleep 0.3
  done
}

start_registry() {
  # The lab's network is reachable only from its machines and its switch.
  setsid nsenter --net="/run/netns/muster-$MUSTER_LAB-sw" docker-registry serve "$work/registry.yml" </dev/null >>"$work/registry.log" 2>&1 &
  registry_pid=$!
  disown
  wait_until "the registry responds" registry_responds
}
stop_registry() {
  say "stopping the registry, so that a failover can only use the machines' own images"
  kill "$registry_pid"
  wait_until "the registry has stopped" registry_is_down
}
registry_responds() { muster lab exec switch -- curl -s -o /dev/null "http://$registry/v2/"; }
registry_is_down() { ! registry_responds; }
# Succeeds if a machine has an image (MACHINE NAME).
has_image() { muster lab exec "$1" -- muster image ls | grep -F "$registry/$2"; }

# Installs the packages for the database. If this machine cannot run it, sets `lacking` to the reason.
prepare_database() {
  [ -c /dev/fuse ] && (: <>/dev/fuse) 2>/dev/null || { lacking="FUSE" && return; }
  losetup --find >/dev/null 2>&1 || { lacking="loop devices" && return; }
  (install_replication && unpack_databases) || lacking="the packages for replicated volumes or PostgreSQL"
}
lacking= disks=()
prepare_database
[ -n "$lacking" ] || disks=(--lossy-disks)

say "building the binary"
bun run --silent build
started=$SECONDS
muster lab down >/dev/null

say "starting three machines: the first creates the fleet, and the others join with an invite"
show muster lab up 3 "${disks[@]}" --plain-http-registry "$registry"
on n2 nodes
mkdir "$work"

say "starting a registry, and pushing a busybox image that serves the name of its replica"
cat >"$work/registry.yml" <<YAML
version: 0.1
log: {level: error}
storage: {filesystem: {rootdirectory: $work/registry}}
http: {addr: "$registry"}
YAML
mkdir -p "$work/rootfs/bin" "$work/rootfs/tmp"
cp "$(command -v busybox)" "$work/rootfs/bin/busybox"
for applet in sh httpd hostname mkdir echo sleep wget; do ln -s busybox "$work/rootfs/bin/$applet"; done
cat >"$work/rootfs/bin/page" <<'SH'
#!/bin/sh
mkdir -p /tmp/www
echo "$(hostname) answers" >/tmp/www/index.html
echo "serving as $(hostname)"
# PID 1 ignores signals that it has no handler for, so without this trap a stop would wait for its timeout.
# The loop lets requests finish: it waits while a connection to port 80 (0050) is established (01).
trap 'while busybox grep -qs ":0050 [0-9A-F:]* 01 " /proc/net/tcp*; do sleep 0.05; done; exit 0' TERM
httpd -f -p 80 -h /tmp/www &
wait $!
SH
cat >"$work/rootfs/bin/visit" <<'SH'
#!/bin/sh
trap 'exit 0' TERM
while :; do
  wget -qO- http://web/ || echo "web does not answer"
  sleep 0.2
done
SH
chmod +x "$work/rootfs/bin/page" "$work/rootfs/bin/visit"
umoci init --layout "$work/image"
umoci new --image "$work/image:1"
umoci insert --image "$work/image:1" "$work/rootfs" /
umoci config --image "$work/image:1" --config.cmd /bin/page --config.env PATH=/bin
start_registry
show muster lab exec switch -- skopeo copy --quiet --dest-tls-verify=false "oci:$work/image:1" "docker://$registry/page:1"

say "running three replicas through n1, and listing them on n3"
on n1 run "$registry/page:1" --name web --replicas 3 --cpu 100m --memory 32Mi --wait
on n3 ps
on n3 logs web

say "running a client that calls the service by name five times a second"
on n2 run "$registry/page:1" --name client -- visit
wait_until "the client runs" is_running client
sleep 2
on n1 logs client --tail 5

say "publishing a port, which every machine serves"
on n2 run "$registry/page:1" --name site --publish 8080:80
wait_until "the site runs" is_running site
on n2 inspect site
for address in 10.99.0.1 10.99.0.2 10.99.0.3; do
  show muster lab exec switch -- curl -sS -m 2 "http://$address:8080/" || true
done

stop_registry

say "cutting the power of a machine that runs a replica"
show muster chaos web --kill holder | tee "$work/holder"

say "cutting the power of the deployment's leader"
show muster chaos web --kill leader | tee "$work/leader"

say "killing a container's process"
show muster chaos web --kill replica | tee "$work/replica"

say "counting the client's responses and failures so far"
muster lab exec n1 -- muster logs client | sort | uniq -c

say "cutting the power of two machines at once, which leaves no quorum"
# Prints a command for n1 and n2, and then runs it for both concurrently.
both() {
  printf '%s$ muster lab %s n1 & muster lab %s n2%s\n' "$cyan" "$1" "$1" "$plain"
  muster lab "$1" n1 &
  muster lab "$1" n2
  wait $!
}
microseconds() { echo "${EPOCHREALTIME/[.,]/}"; }
# Succeeds if n3 sees both peers as dead and runs all replicas of all three deployments. The status may still mention the earlier restart.
is_recovered() {
  [ "$(muster lab exec n3 -- muster nodes 2>/dev/null | grep -c ' dead ')" = 2 ] &&
    [ "$(muster lab exec n3 -- muster ps 2>/dev/null | grep -cE ' ([0-9]+)/\1 +[^ ]+ +n3 .* (ok|restarted [^;]*)$')" = 3 ]
}
lost_at=$(microseconds)
both kill
until is_recovered; do
  [ $(($(microseconds) - lost_at)) -lt 60000000 ] || fail "n3 does not run everything after a minute"
  sleep 0.1
done
alone="n1, n2 without power: all replicas run on n3 after $((($(microseconds) - lost_at) / 1000)) ms"
say "$alone, including the configured wait of 5 s (--recover-after)"
on n3 nodes
on n3 ps

say "scaling the deployment on the only remaining machine, with the confirmation that the others are off"
on n3 scale web 4 --wait --lost-are-off

say "powering the other machines on, which catch up with the change"
both start
for _ in $(seq 100); do
  # Wait until the returning machines have dropped their old replicas, which leaves six promises.
  [ "$(muster lab exec n1 -- muster promises | tail -n +2 | wc -l)" != 6 ] || break
  sleep 0.1
done
on n1 ps

say "showing the deployment's events since the recovery"
muster lab exec n1 -- muster events web | sed -n '/after quorum loss/,$p'

sql() { muster lab exec "$1" -- muster exec db -- psql -qAt -c "$2"; }
# Sets `primary` and `secondary` to the machines of the database's copies. Fails unless both are current.
find_copies() {
  read -r primary secondary < <(muster lab exec n1 -- muster inspect db --json | bun --print '
    (await Bun.stdin.json()).copies[0].copies.filter((copy) => copy.state === "current")
      .sort((a, b) => b.isPrimary - a.isPrimary).map((copy) => copy.nodeName).join(" ")') && [ -n "$secondary" ]
}
if [ -n "$lacking" ]; then
  database="skipped the fast failover of a database with a replicated volume: this machine lacks $lacking"
  say "$database"
else
  say "running Debian's PostgreSQL with its volume on two machines, and with fast failover"
  start_registry
  mkdir "$work/postgres"
  image=$(bun scripts/postgres-image.ts "$work/postgres")
  muster lab exec switch -- skopeo copy --quiet --dest-tls-verify=false "$image" "docker://$registry/postgres:1"
  on n1 run "$registry/postgres:1" --name db --volume data:/data --copies 2 --failover fast --storage 256Mi -- postgresql-serve
  wait_until "PostgreSQL accepts queries" sql n1 "SELECT 1"
  wait_until "both copies are current" find_copies
  on n1 volume ls
  wait_until "$secondary has the image" has_image "$secondary" postgres
  stop_registry

  say "committing 1000 rows, and cutting the power of the database's machine, which loses all unsynced writes"
  on n1 exec db -- psql -c "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id"
  lost_at=$(microseconds)
  show muster lab kill "$primary"
  wait_until "PostgreSQL commits on $secondary" sql "$secondary" "UPDATE orders SET id = id WHERE id = 1"
  database="$primary without power: PostgreSQL commits on $secondary, with all 1000 rows, after $((($(microseconds) - lost_at) / 1000)) ms (--failover fast)"
  on "$secondary" exec db -- psql -c "SELECT count(*) FROM orders"
  [ "$(sql "$secondary" "SELECT count(*) FROM orders")" = 1000 ] || fail "the database has lost rows"
  say "$database"
  on "$secondary" ps

  say "powering $primary on, whose copy catches up"
  show muster lab start "$primary"
  wait_until "both copies are current" find_copies
  on n1 volume ls
fi

say "done in $((SECONDS - started)) s; times until all replicas ran again"
for what in replica holder leader; do
  grep ': recovered after' "$work/$what" | sed 's/^/  /'
done
echo "  $alone"
echo "  $database"
if [ "$stay" = yes ]; then
  start_registry
  trap - EXIT INT TERM
  # Print absolute paths without variables, so that the lines work in any shell. The dashboard runs on the host, where a browser can reach it.
  program="${SUDO_USER:+sudo }$(printf %q "$root/dist/muster")"
  say "the machines keep running. To cut the power of one (use start instead of kill to boot it again):"
  echo "  $program lab kill n1 --name $MUSTER_LAB"
  say "to open the web dashboard (omit --web for the terminal dashboard):"
  echo "  $program --socket $lab/n3/muster.sock ui --web"
  say "to remove everything:"
  echo "  $program lab down --name $MUSTER_LAB"
  exit 0
fi
cleanup
say "cleaned up; remaining: $(ip netns list | grep -c '^muster-demo' || true) namespaces, $(find /sys/fs/cgroup -maxdepth 2 -name muster-demo | wc -l) control groups"
