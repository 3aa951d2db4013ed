#!/usr/bin/env bash
# Runs the checks that every change must pass, and installs the tools that they need.
#
#   ./check.sh quick          types, format, lint, project rules, unit tests and a sample of simulations, as any user
#   ./check.sh                also the smoke tests of test/smoke.txt, with real containers; as root
#   ./check.sh all            the full test run, which a merge must pass; as root
#   ./check.sh [NAME...]      only the named checks; ./check.sh --list prints the names
#   ./check.sh package        builds the Debian and npm packages into dist
#   ./check.sh release        builds everything to publish into dist/release; see docs/internals/releasing.md
#   ./check.sh site           builds the manual as a searchable site into dist/site
#   ./check.sh long [NAME...] many rounds, production timers under load, and a random seed; see docs/internals/testing.md
#   ./check.sh long servers   installs, reboots and upgrades Debian systems with systemd; runs only when named
#   FLEETS=500 ./check.sh all the number of additional simulated fleets
#   CI=true ./check.sh        fail instead of skipping a test when root or a tool is missing
#
# The last line is "N passed, N failed"; the exit code is 0 when nothing failed and something passed.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/scripts/setup.sh"

quick_checks=(types format lint sample house unit)
default_checks=(types format lint sample smoke build house unit)
all_checks=(types format lint simulation fleets years build house unit contract integration e2e)
# The simulation tests in the `sample` check.
sample_files=(./sim/{cohorts/voters,deployments/rollout,fleet/join,network/dns,scheduling/draining}.test.ts)
# Parts group the contract, integration and e2e files by subject. A file belongs to the first part that matches its path.
parts=(upgrade ingress failover data network vm runtime soak mediawiki compose commands)
declare -A part_pattern=(
  [upgrade]='/(upgrade|upgrade-partition|replicated-volume-upgrade|kubernetes-fleet-upgrade|outdated|stored-fleet|packages)\.'
  [ingress]='/(ingress|floating-ip|token-proxy|routes)'
  [failover]='/(death|short-outage|agent-kill|agent-process|chaos|machine-loss|forget|application|lab)\.'
  [data]='/(store|volume|replicated|moving|backup|nightly-copy|full-disk|bootstrap|secrets)'
  [network]='/(transport|relayed|identity|fabric|host-fabric|cni|overlay|tunnel|balancer|name|nat\.|network|nic|packet|routing|gateways|forward|kept-table|own-addresses|echo|encryption)'
  [vm]='[/.](vm|warm|unikernel)[.-]'
  [runtime]='/(container|daemon|wasm|oci|image|node-images|process|runtime|guard|prober|apparmor|systemd|exec|spec|several|streams)'
  [soak]='/soak\.'
  [mediawiki]='/mediawiki[.-]'
  [compose]='/compose-(comparison|move)\.'
  [commands]='.'
)
names=(quick all sample smoke package release cross site servers "${all_checks[@]}" "${parts[@]}")
case ${1:-} in
  --list) printf '%s\n' "${names[@]}" && exit 0 ;;
  -h | --help) sed -n '1d; /^#/!q; s/^# \?//p' check.sh && exit 0 ;;
esac
if [ "${1:-}" = long ]; then
  export LONG=${LONG:-1} RUN_SEED=${RUN_SEED:-$((RANDOM * 32768 + RANDOM + 1))}
  shift
  [ "$#" != 0 ] || set -- all
fi
for name in "$@"; do
  [[ $name != *" "* && " ${names[*]} " == *" $name "* ]] || { printf 'error: no check is called %s; there are: %s\n' "$name" "${names[*]}" >&2; exit 2; }
done

# CI and the long run must not pass with fewer tests than they were asked for.
is_strict() { [ "${CI:-}" = true ] || [ "${LONG:-0}" != 0 ]; }

no_labs=$(why_no_labs)
left_out=
if [ "$#" = 0 ] && [ -n "$no_labs" ]; then
  ! is_strict || fail "cannot run the smoke tests: $no_labs. ./check.sh quick needs no lab"
  left_out="only the quick checks run: $no_labs"$'\n'"    left out: the build, the smoke tests, and the rest of ./check.sh all"
  say "$left_out"
  set -- quick
fi
[ "$#" != 0 ] || set -- default

# The sets of system programs to install. scripts/system-tools.sh has a function for each.
tool_sets=()
for name in "$@"; do
  case $name in
    quick | sample | types | format | lint | house | simulation) ;;
    # A few of these tests are skipped without a system program.
    unit) if is_root && is_strict; then tool_sets+=(agents unit); fi ;;
    fleets | years) require_writable dist ;;
    site) require_writable dist && tool_sets+=(site) ;;
    build)
      require_writable dist
      if is_root; then tool_sets+=(agents); else say "without root, the programs that an agent needs are not installed; muster doctor lists them"; fi
      ;;
    package | release)
      require_writable dist
      if is_root; then tool_sets+=(agents packages); fi
      if [ "$name" = release ]; then
        [ -n "${MUSTER_RELEASE_URL:-${GITHUB_SERVER_URL:+${GITHUB_REPOSITORY:-}}}" ] ||
          fail "a release needs its download address; set MUSTER_RELEASE_URL to the URL at which you will publish the folder"
        if is_root; then tool_sets+=(emulator); fi
      fi
      ;;
    cross)
      is_root || fail "cannot run cross: installing the emulator needs root; use sudo"
      tool_sets+=(agents all)
      ;;
    default) tool_sets+=(agents unit smoke) ;;
    *)
      [ -z "$no_labs" ] || fail "cannot run $name: $no_labs. ./check.sh quick needs no lab"
      if [ "$name" = smoke ]; then tool_sets+=(agents smoke); else tool_sets+=(agents all); fi
      ;;
  esac
done
needs_tools() { [[ " ${tool_sets[*]} " == *" $1 "* ]]; }
# The long variants of the smoke tests use further runtimes.
if [ "${LONG:-0}" != 0 ] && { needs_tools all || needs_tools smoke; }; then tool_sets+=(all long); fi
source scripts/system-tools.sh
for name in agents packages emulator unit smoke site all long; do
  if needs_tools "$name"; then "install_tools_for_$name"; fi
done
install_bun_and_packages
! needs_tools all || bun test/vm-guest.ts || say "the guest for the VM tests could not be prepared"
setup_seconds=$SECONDS

# Colour codes would hide the test runner's counts from this script.
unset FORCE_COLOR

# Compressing the Debian package, and decompressing it for each installation, costs about a minute of CPU time.
[ "${LONG:-0}" != 0 ] || [[ " $* " =~ \ (package|release)\  ]] || export DEB_COMPRESSION=none

passed=0
failed=0
summary=()
causes=()
logs=$(mktemp -d)
background=()
# On exit, kill each background job and its process group, if it has one.
trap 'kill -- $(jobs -p | sed "p; s/^/-/") 2>/dev/null || true; rm -rf "$logs"' EXIT
# Without this trap, the next check would start if the current one handles Ctrl-C itself.
trap 'exit 130' INT

# Records a check's counts and duration for the final summary.
record() {
  local name=$1 pass=$2 fail=$3 skip=$4 seconds=$5
  passed=$((passed + pass))
  failed=$((failed + fail))
  local line
  line=$(printf '%-12s %6d passed %4d failed %4d skipped %5d s' "$name" "$pass" "$fail" "$skip" "$seconds")
  summary+=("$line")
  [ "$fail" = 0 ] || printf 'FAILED: %s\n' "$name"
}

# Prints a line with the time since the start.
progress() { say "$(printf '[%d:%02d]' $((SECONDS / 60)) $((SECONDS % 60))) $*"; }

# Copies the test runner's output, and announces each of the given number of files when it first appears.
announce_files() {
  local line
  local -A seen=()
  while IFS= read -r line; do
    if [[ $line == test/*.test.ts: && -z ${seen[$line]:-} ]]; then
      seen[$line]=yes
      progress "file ${#seen[@]} of $1: ${line%:}"
    else
      printf '%s\n' "$line"
    fi
  done
}

# Runs a check's command. Writes its output to the log NAME, and its exit code and duration to NAME.result.
execute() {
  local name=$1 startedAt=$SECONDS code=0
  shift
  progress "$name: $*"
  "$@" 2>&1 | tee "$logs/$name" || code=$?
  echo "$code $((SECONDS - startedAt))" >"$logs/$name.result"
}

# Sums the counts in the test runner's summary lines that end in the given word.
counted() { sed -n "s/^ *\([0-9][0-9]*\) $1\$/\1/p" "$log" | awk '{ n += $1 } END { print n + 0 }'; }

# Prints each failed file with its failed tests, and with the start and location of its errors.
# Tests that pass also print errors, and parallel files take turns in the output, so the lines are grouped by file.
errors() {
  awk 'function keep() { text[file] = text[file] "\n" $0 }
    function blame() { if (!isFailed[file]++) order[++count] = file }
    { sub(/^::group::/, "") }
    /^[^ ]+\.test\.tsx?:$/ { file = $0; left = 0; next }
    # The test runner ends with a list of the failed tests of all files.
    /^[0-9]+ tests? failed:$/ { exit }
    /^\(fail\) |^# Unhandled error|worker crashed/ { blame(); keep(); left = 0; next }
    /\^ .* timed out/ { keep(); next }
    # An error follows its source line and a caret, if the source is known.
    isAfterCaret || /^(error|E[A-Z0-9]+|[A-Za-z]*(Error|Failure)): / { left = 16 }
    { isAfterCaret = /^ *\^$/ }
    /^ +at / && left { keep(); left = 0 }
    /^\(pass\) / { left = 0 }
    left > 1 && NF { keep(); left-- }
    END { for (i = 1; i <= count; i++) print order[i] text[order[i]] }' "$log" | cut -c 1-300 | grep . ||
    tail -n 20 "$log" | cut -c 1-300
}

# Counts a step as one pass or one failure.
count_step() {
  local name=$1 log=$logs/$1 code seconds
  read -r code seconds <"$log.result"
  [ "$code" = 0 ] || causes+=("--- $name" "$(tail -n 20 "$log" | cut -c 1-300)")
  record "$name" $((code == 0)) $((code != 0)) 0 "$seconds"
}

# Counts each test of a suite. A suite that ends early, runs no tests, or has an error outside a
# test counts as at least one failure.
count_suite() {
  local name=$1 log=$logs/$1 code seconds pass fail
  read -r code seconds <"$log.result"
  pass=$(counted pass)
  fail=$(counted fail)
  # A test that exits the process leaves no summary, and the exit code may be 0.
  grep -q '^Ran [0-9]* tests\{0,1\} across' "$log" || code=1
  [ "$pass" -gt 0 ] || code=1
  if [ "$code" != 0 ] && [ "$fail" = 0 ]; then fail=1; fi
  [ "$fail" = 0 ] || causes+=("--- $name" "$(errors)")
  record "$name" "$pass" "$fail" "$(counted skip)" "$seconds"
}

step() { execute "$@" && count_step "$1"; }
suite() { execute "$@" && count_suite "$1"; }

# Starts a step or suite in the background at low priority. Use it for checks in virtual time, which tolerate slow scheduling.
in_background() {
  local kind=$1 name=$2 niceness=0
  shift 2
  # Only root can restore the priority later.
  ! is_root || niceness=7
  progress "$name: in the background"
  # With job control, the subshell and its children get a process group of their own.
  set -m
  (
    startedAt=$SECONDS code=0
    nice -n "$niceness" "$@" </dev/null >"$logs/$name" 2>&1 || code=$?
    echo "$code $((SECONDS - startedAt))" >"$logs/$name.result"
  ) &
  set +m
  background+=("$! $kind $name")
}

end_background() {
  local job pid kind name
  # The other checks are done. Restore normal priority, so that other programs on a busy machine do not starve these.
  renice --priority "$(nice)" -g "${background[@]%% *}" >/dev/null 2>&1 || true
  for job in "${background[@]}"; do
    read -r pid kind name <<<"$job"
    progress "$name: waiting for its result"
    wait "$pid"
    cat "$logs/$name"
    "count_$kind" "$name"
  done
}

# Prints the part that a test file belongs to.
part_of() {
  local part
  for part in "${parts[@]}"; do
    if [[ $1 =~ ${part_pattern[$part]} ]]; then echo "$part" && return; fi
  done
}

# After each file, Bun discards its modules, timers, servers, child processes and pending callbacks, so that none of
# them can fail a later file. This mode keeps the global object, and is faster than plain --isolate.
bun_test=(bun test --isolate=modules)
# Tests with real processes mostly wait, so each file can also afford its own global object.
bun_test_real=(bun test --isolate)
# Isolation would make the simulations half again as slow, so test/preload.ts ends their timers with each file instead.
# The timeout repeats that of the preload, which here applies only to the first file.
bun_simulate=(bun test --timeout $((2400000 * (${LONG:-0} > 0 ? LONG : 1))))

# Prints the files of test/smoke.txt that are in the given folder.
smoke_files() { grep "^$1/" test/smoke.txt; }

# Prints the parts of `all` that the default run does not have.
describe_rest() {
  local simulations=(sim/*/*.test.ts) others=(test/{contract,integration,e2e}/*.test.ts)
  echo "left to ./check.sh all:"
  echo "    $((${#simulations[@]} - ${#sample_files[@]} - $(smoke_files sim | wc -l))) of ${#simulations[@]} simulation files, and the compiled storms"
  echo "    $((${#others[@]} - $(smoke_files test | wc -l))) of ${#others[@]} contract, integration and e2e files, among them upgrades, VMs, Helm and the dashboards"
  echo "    the packages, the install script, and the builds for $other and macOS"
}

# Runs the checks of the quick or the default run.
run_short() {
  local check
  # Thousands of lines for passed tests would push an earlier failure off the screen.
  reporter=--dots
  # Many unit tests wait for timers. In `all`, the simulations use that time.
  unit_workers=$(($(nproc) + 1))
  for check in "$@"; do run "$check"; done
}

run() {
  local file files check
  case $1 in
    quick) run_short "${quick_checks[@]}" ;;
    default)
      left_out=$(describe_rest)
      run_short "${default_checks[@]}"
      ;;
    all) for check in "${all_checks[@]}"; do run "$check"; done ;;
    smoke)
      mapfile -t files < <(smoke_files sim)
      in_background suite smoke-sim "${bun_simulate[@]}" $reporter "${files[@]/#/./}"
      mapfile -t files < <(smoke_files test)
      real+=("${files[@]}")
      ;;
    sample)
      in_background suite scenarios "${bun_simulate[@]}" $reporter "${sample_files[@]}"
      in_background step storms bun sim/main.ts --seeds 3
      in_background step year bun sim/main.ts --years 1 --seeds 1
      ;;
    types) step types bun run --silent typecheck ;;
    format) step format bun fmt --no-script --check ;;
    lint) step lint bun run --silent lint ;;
    # Tests install a release. Its build also leaves the binary and the packages in dist.
    build) if needs_tools all; then step build bun scripts/release.ts --for-tests; else step build bun run --silent build; fi ;;
    package) step package bun run --silent package ;;
    release) step release bun scripts/release.ts ;;
    site) step site bun scripts/site.ts ;;
    # Builds the binary for the other CPU architecture, and runs it in an emulator.
    cross) step cross bun run scripts/build.ts --target "$other" ;;
    # The leading ./ makes each argument a path. Without it, bun test uses a filter that also matches files elsewhere.
    # In short tests, the last tier of the JIT compiler costs more time than it saves.
    unit) BUN_JSC_useFTLJIT=$((${LONG:-0} > 0)) suite unit "${bun_test[@]}" $reporter --parallel${unit_workers:+=$unit_workers} ./src ./examples ;;
    house) suite house "${bun_test[@]}" $reporter ./test/*.test.ts ./test/releases ;;
    simulation) in_background suite simulation "${bun_simulate[@]}" --aot ./sim ;;
    fleets) in_background step fleets bun --no-orphans scripts/fleets.ts ;;
    years) in_background step years bun --no-orphans scripts/years.ts ;;
    # Each file boots several systems, so the files run one at a time.
    servers) suite servers "${bun_test_real[@]}" ./test/servers/*.test.ts ;;
    contract | integration | e2e) real+=("test/$1"/*.test.ts) ;;
    *)
      for file in test/{contract,integration,e2e}/*.test.ts; do
        [ "$(part_of "$file")" != "$1" ] || real+=("$file")
      done
      ;;
  esac
}

# Tests with real processes mostly wait, and each has its own namespaces and directories.
# Their files therefore share one queue, longest first, with more workers than CPUs.
run_real() {
  [ "${#real[@]}" != 0 ] || return 0
  # This file runs alone: it bind-mounts all host mounts, which would keep other tests from removing their namespaces.
  local alone=test/integration/oci-mounts.test.ts lanes=5 load= shared_lab=() queue=$logs/queue
  printf './%s\n' "${real[@]}" | sort -u | grep -vF "$alone" >"$queue"
  if grep -q /e2e/ "$queue"; then
    # Ignore a build failure here. The tests that need these binaries report it themselves. No smoke test needs them.
    ! needs_tools all || bun scripts/e2e-programs.ts || true
    shared_lab=(bun scripts/with-shared-lab.ts)
  fi
  # A long run uses production timers, and a busy loop keeps the machine loaded while tests wait.
  if [ "${LONG:-0}" != 0 ]; then
    lanes=3
    while :; do :; done &
    load=$!
  fi
  execute real "${shared_lab[@]}" "${bun_test_real[@]}" --parallel="$lanes" --files-from="$queue" \
    --timings=test/timings.json ${TIMINGS:+--update-timings} --reporter=junit --reporter-outfile="$logs/real.xml" |
    announce_files "$(wc -l <"$queue")"
  count_suite real
  # A long run repeats the fleet, kill and volume-move tests over the WebSocket transport.
  if [ -n "$load" ] && grep -E '/e2e/(fleet|death|agent-kill|moving-power)\.' "$queue" >"$queue.websocket"; then
    suite websocket env LAB_TRANSPORT=websocket 'no_proxy=*' "${bun_test_real[@]}" --parallel="$lanes" --files-from="$queue.websocket"
  fi
  [ -z "$load" ] || kill "$load"
  [[ " ${real[*]} " != *" $alone "* ]] || suite real-alone "${bun_test_real[@]}" "./$alone"
}

real=()
unit_workers=
reporter=
other=arm64
[ "$(uname -m)" != aarch64 ] || other=x64

for name in "$@"; do run "$name"; done
run_real
[[ " $* " != *" all "* ]] || step features bun scripts/check-features.ts "$logs/real.xml"
end_background

# Repeat the failures, because CI systems often keep only the end of a long log.
[ "${#causes[@]}" = 0 ] || { say "what failed, and why" && printf '%s\n' "${causes[@]}"; }
printf '\n'
printf '%s\n' "${summary[@]}"
printf 'the run took %d s, including %d s for the installation\n' "$SECONDS" "$setup_seconds"
# Repeat the notices of tests that lacked a program.
grep -hE '^skipped.*not (installed|on this machine)' "$logs"/* | sort -u || true
[ -z "$left_out" ] || { echo && say "$left_out"; }
[ -z "${RUN_SEED:-}" ] || printf '\nRUN_SEED=%s repeats the random choices of this run\n' "$RUN_SEED"
printf '\n%d passed, %d failed\n' "$passed" "$failed"
[ "$failed" = 0 ] && [ "$passed" -gt 0 ]
