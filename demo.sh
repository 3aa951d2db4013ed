#!/usr/bin/env bash
# Demonstrates Muster on a single machine: three equal nodes, service discovery by name, and the time to recover
# when machines lose power, ending with two of the three at once.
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
  printf '%s$ %s%s\n' "$cyan" "$*" "$plain"
  "$@"
}
# Prints a command, and then runs it on a lab machine.
on() {
  local machine=$1
  shift
  show muster lab exec "$machine" -- muster "$@"
}

say "building the binary"
bun run --silent build
started=$SECONDS
muster lab down >/dev/null

say "three equal machines: the first founds the fleet, the others join with an invite"
show muster lab up 3 --plain-http-registry "$registry"
on n2 nodes
mkdir "$work"

say "a registry, and an image built here: busybox, serving a page that says which replica answers"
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
trap 'exit 0' TERM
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
# The lab's network is reachable only from its machines and its switch.
setsid --fork nsenter --net=/run/netns/muster-demo-sw docker-registry serve "$work/registry.yml" </dev/null >"$work/registry.log" 2>&1
for _ in $(seq 100); do
  muster lab exec switch -- curl -s -o /dev/null "http://$registry/v2/" 2>/dev/null && break
  sleep 0.1
done
show muster lab exec switch -- skopeo copy --quiet --dest-tls-verify=false "oci:$work/image:1" "docker://$registry/page:1"

say "three replicas of it, asked for on one node, seen from another"
on n1 run "$registry/page:1" --name web --replicas 3 --cpu 100m --memory 32Mi --wait
on n3 ps
on n3 logs web

say "a visitor asks them by their name, five times a second, wherever they run"
on n2 run "$registry/page:1" --name visitor --wait -- visit
sleep 2
on n1 logs visitor --tail 5

say "one more with a published port: every machine leads there"
on n2 run "$registry/page:1" --name site --publish 8080:80 --wait
on n2 inspect site
for address in 10.99.0.1 10.99.0.2 10.99.0.3; do
  show muster lab exec switch -- curl -sS -m 2 "http://$address:8080/" || true
done

say "a machine loses power: agent and containers die at once, and no packet says goodbye"
show muster chaos web --kill holder | tee "$work/holder"

say "the machine of the node that leads the deployment loses power"
show muster chaos web --kill steward | tee "$work/steward"

say "a container's process is killed"
show muster chaos web --kill replica | tee "$work/replica"

say "the visitor meanwhile: who answered, and how often nobody did"
muster lab exec n1 -- muster logs visitor | sort | uniq -c

say "the best part: two of the three machines lose power at once, and no majority is left"
# Prints a command for n1 and n2, and then runs it for both concurrently.
both() {
  printf '%s$ muster lab %s n1 & muster lab %s n2%s\n' "$cyan" "$1" "$1" "$plain"
  muster lab "$1" n1 &
  muster lab "$1" n2
  wait $!
}
microseconds() { echo "${EPOCHREALTIME/[.,]/}"; }
# Succeeds if n3 sees both peers as dead and runs all replicas of all three deployments. The status may still mention the earlier restart.
is_whole() {
  [ "$(muster lab exec n3 -- muster nodes | grep -c ' dead ')" = 2 ] &&
    [ "$(muster lab exec n3 -- muster ps | grep -cE ' ([0-9]+)/\1 +[^ ]+ +n3 .* (ok|restarted [^;]*)$')" = 3 ]
}
lost_at=$(microseconds)
both kill
until is_whole; do
  [ $(($(microseconds) - lost_at)) -lt 60000000 ] || fail "n3 does not run everything after a minute"
  sleep 0.1
done
alone="n1, n2 without power at once: all runs on n3 after $((($(microseconds) - lost_at) / 1000)) ms"
say "$alone, the 5 s included in which they could have come back (--recover-after)"
on n3 nodes
on n3 ps

say "alone it takes changes, too"
on n3 scale web 4 --wait

say "the others are back, and know of it"
both start
for _ in $(seq 100); do
  # Wait until the returning machines have dropped their old replicas, which leaves six promises.
  [ "$(muster lab exec n1 -- muster promises | tail -n +2 | wc -l)" != 6 ] || break
  sleep 0.1
done
on n1 ps

say "the history of the deployment since then, as its own replicated log has it"
muster lab exec n1 -- muster events web | sed -n '/recovered after quorum loss/,$p'

say "done in $((SECONDS - started)) s; times until all three replicas ran again"
for what in replica holder steward; do
  grep ': recovered after' "$work/$what" | sed 's/^/  /'
done
echo "  $alone"
if [ "$stay" = yes ]; then
  trap - EXIT INT TERM
  # Print absolute paths without variables, so that the lines work in any shell. The dashboard runs on the host, where a browser can reach it.
  program="${SUDO_USER:+sudo }$(printf %q "$root/dist/muster")"
  say "the machines go on; this cuts the power of one, and start in place of kill brings it back"
  echo "  $program lab kill n1 --name $MUSTER_LAB"
  say "this prints a link to the page, as n3 sees the fleet; without --web it shows the fleet in the terminal"
  echo "  $program --socket $lab/n3/muster.sock ui --web"
  say "this removes everything"
  echo "  $program lab down --name $MUSTER_LAB"
  exit 0
fi
cleanup
say "nothing is left: $(ip netns list | grep -c '^muster-demo' || true) namespaces, $(find /sys/fs/cgroup -maxdepth 2 -name muster-demo | wc -l) control groups"
