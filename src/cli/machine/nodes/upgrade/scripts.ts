/**
 * The shell scripts that `node upgrade` runs on a machine. Each script can be repeated, and finishes even if
 * the connection breaks. docs/reference/node-upgrade.md lists the files that they keep.
 * `sync` always has a flag, because uutils' version ignores its files otherwise.
 */
import { shellQuote } from "../../../../format/shell-quote.ts";
import { checkProgram } from "../add/binary.ts";
import { lockPath } from "../add/machine-state.ts";

export const stateDirectory = "/var/lib/muster-upgrade";
/** Leaves time for a rollback before the leases of a planned restart expire. */
const startTimeoutSeconds = 45;
/** Room for the uploaded file, the previous version, and dpkg's temporary copy. */
const freeMiB = 512;

const functions = String.raw`
  fail() { printf '%s\n' "$*" >&2; exit 1; }
  digest() { sha256sum <"$1" | cut -c -64; }
  # Without the service, an agent is a process of root, outside containers, that has Muster's database open.
  agent_pid() {
    systemctl show --property=MainPID --value muster.service 2>/dev/null | grep -x '[1-9][0-9]*' && return
    for fd in $(find /proc/[0-9]*/fd -lname '*/muster.db' 2>/dev/null); do
      one=$(echo "$fd" | cut -d / -f 3)
      [ /proc/$one/ns/mnt -ef /proc/self/ns/mnt ] && grep -q '^Uid:.0\b' /proc/$one/status &&
        grep -qsx "$one" "$(dirname "$(readlink "$fd")")/muster.pid" && echo "$one"
    done | uniq
  }
  agent_status() { timeout 20 "/proc/$(agent_pid)/exe" --socket "$socket" status --json 2>/dev/null; }
  package_version() { dpkg-query --status muster | sed -n '/^Status: .* ok installed$/,$ s/^Version: //p'; }
  apt_install() {
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install -qq --no-remove --reinstall \
      --allow-downgrades -o DPkg::Lock::Timeout=120 -o Dpkg::Use-Pty=0 -o APT::Sandbox::User=root \
      -o Dpkg::Options::=--force-confold "$@" >&2
  }
  unpack() {
    case $file in
      *.deb) dpkg-deb --fsys-tarfile "$file" | tar -xO ./usr/bin/muster ;;
      *) cat "$file" ;;
    esac >"$part" && chmod 755 "$part"
  }
  replace_program() { sync -f "$part" && mv -fT "$part" "$program" && sync --data "$(dirname "$program")"; }
  restarts() { systemctl show --property=NRestarts --value muster.service; }
  start_service() {
    # The package's scripts have usually restarted the service already.
    [ "/proc/$(agent_pid)/exe" -ef "$program" ] || systemctl restart muster.service
    before=$(restarts); end=$(($(date +%s) + ${startTimeoutSeconds}))
    until agent_status >/dev/null; do
      if [ "$(restarts)" != "$before" ] || [ "$(date +%s)" -gt $end ]; then
        # With --unit, systemd's line for each process that outlives the agent would displace the error.
        journalctl --lines=12 --output=cat --no-pager _SYSTEMD_UNIT=muster.service + UNIT=muster.service COMMAND=ExecStart >&2
        return 1
      fi
      sleep 0.5
    done
  }
  start_detached() {
    pid=$(agent_pid)
    [ "/proc/$pid/exe" -ef "$program" ] && return
    [ -z "$pid" ] || kill "$pid"
    end=$(($(date +%s) + 20))
    while [ -e "/proc/$pid/exe" ]; do
      [ "$(date +%s)" -le $end ] || kill -KILL "$pid"
      sleep 0.1
    done
    env -i /bin/sh "$state/start.sh" "$program" >&2
  }
  start_agent() {
    "start_$starter" || return 1
    [ "/proc/$(agent_pid)/exe" -ef "$program" ] || { echo "the agent does not run $program" >&2; return 1; }
  }
  roll_back() {
    if [ -e "$state/previous.deb" ]; then
      if [ "$(digest "$program") $(package_version)" != "$(cat "$state/previous-build")" ]; then
        # apt waits for another package manager, but only dpkg works after an interrupted installation.
        apt_install "$state/previous.deb" || dpkg --install "$state/previous.deb" >&2 || return 1
      fi
    elif [ -e "$previous" ]; then
      # A hard link needs no space on a full disk.
      cmp -s "$previous" "$program" || { ln -f "$previous" "$part" && replace_program; } || return 1
    else return 0; fi
    rm -f "$state/rebooted-from"
    start_agent
  }`;

/** Returns a complete script. Its errors are buffered, so that a broken connection causes no SIGPIPE in dpkg. */
export function scriptOf(step: string, variables: Readonly<Record<string, string>>): string {
  const assignments = Object.entries(variables).map(([name, value]) => `${name}=${shellQuote(value)}`);
  return String.raw`state=${stateDirectory}; ${assignments.join("; ")}
    part=$(dirname "$program")/.muster-new; previous=$(dirname "$program")/.muster-previous
    ${functions}
    step() { ${step}
    }
    trap : HUP PIPE
    (umask 077; : >>${lockPath}); exec 9<${lockPath}; flock 9
    { errors=$(exec 2>&1 >&3 3>&- 9>&-; step); } 3>&1 || fail "$errors"`;
}

/** Ends a step if a later run has claimed the machine. */
const asOwner = `[ "$(cat "$state/owner")" = "$run" ] || { echo superseded=yes; exit 1; }`;

/** Builds a package from the installed files and dpkg's records, because the original .deb is rarely at hand. */
const savePackage = String.raw`
  tree=$state/tree; rm -rf "$tree"; mkdir -p "$tree/DEBIAN" || exit 1
  dpkg-query --listfiles muster | grep ^/ | while read -r path; do
    if [ -d "$path" ]; then mkdir -p "$tree$path"; elif [ -e "$path" ]; then cp -a "$path" "$tree$path"; fi || exit 1
  done &&
    cp "/proc/$pid/exe" "$tree$program" &&
    dpkg-query --control-path muster | while read -r path; do
      cp -p "$path" "$tree/DEBIAN/$(echo "$path" | sed 's/.*\.//')" || exit 1
    done &&
    dpkg-query --status muster | grep -Ev '^(Status|Config-Version):' >"$tree/DEBIAN/control" &&
    echo "$(digest "$tree$program") $(package_version)" >"$state/previous-build" &&
    dpkg-deb -Znone --build "$tree" "$state/part.deb" >/dev/null &&
    rm -r "$tree" && sync --data "$state/part.deb" && mv "$state/part.deb" "$state/previous.deb" || exit 1`;

/** Writes a script that repeats a detached agent's start. The environment may hold secrets, so it is on no command line. */
const saveStart = String.raw`
  each() { sed -z "s/'/'\\\\''/g; s/.*/$1 '&'\n/" | tr -d '\0'; }
  {
    echo 'set -- "$1"'
    readlink -z "/proc/$pid/cwd" | each cd
    grep -az '^[A-Za-z_][A-Za-z0-9_]*=' "/proc/$pid/environ" | each export
    sed -zE '1d; /^--partial$/d; /^--(restore|passphrase-file)$/{N;d}; /^--(restore|passphrase-file)=/d' "/proc/$pid/cmdline" | each 'set -- "$@"'
    echo 'exec "$@" --detach'
  } >"$state/part.sh" && mv "$state/part.sh" "$state/start.sh" || exit 1`;

const removeFiles = `
  rm -f "$part" "$previous"
  find "$state" -mindepth 1 ! -name rebooted-from -delete
  rmdir "$state" 2>/dev/null; true`;

export const steps = {
  inspect: String.raw`
    boot=$(cat /proc/sys/kernel/random/boot_id)
    echo "platform=$(uname -sm)"; echo "boot=$boot"; printf 'record=%s\n' "$(cat "$state/record")"
    [ -e "$state/started" ] && echo started=yes
    [ -n "$(find "$state/rebooted-from" -mtime -1)" ] && ! grep -q "$boot" "$state/rebooted-from" && echo rebooted=yes
    pid=$(agent_pid); echo pid=$pid
    [ -e "/proc/$pid/exe" ] || return 0
    grep -qz '/main\.ts$' "/proc/$pid/cmdline" && { echo source=yes; return 0; }
    program=$(readlink "/proc/$pid/exe" | sed 's/ (deleted)$//')
    socket=$({
      readlink /proc/$pid/fd/* | sed -n 's,/muster\.db$,/muster.sock,p'
      grep -qz '^--data-dir' "/proc/$pid/cmdline" || tr '\0' '\n' <"/proc/$pid/environ" | sed -n 's/^MUSTER_SOCKET=\(.\)/\1/p'
      tr '\0' '\n' <"/proc/$pid/cmdline" | sed -n 's/^--socket=//p; /^--socket$/{n;p}'
    } | tail -n 1)
    case $socket in /*) ;; *) socket=$(readlink "/proc/$pid/cwd")/$socket ;; esac
    printf 'status=%s\n' "$(agent_status | tr -d '\n')"
    echo "program=$program"; echo "socket=$socket"; echo "digest=$(digest "/proc/$pid/exe")"
    { [ "/proc/$pid/exe" -ef "$program" ] || cmp -s "/proc/$pid/exe" "$program"; } && echo installed=yes
    if [ "$(systemctl show --property=MainPID --value muster.service)" = "$pid" ]; then
      echo starter=service
      systemctl --quiet is-enabled muster.service && echo enabled=yes
    elif readlink "/proc/$pid/fd/2" | grep -q '/agent\.log'; then echo starter=detached; fi
    dpkg-query --listfiles muster | grep -qxF "$program" && { echo packaged=yes; echo "package=$(package_version)"; }
    true`,

  prepareUpload: String.raw`
    path=$program
    while [ "$starter" = service ] && [ "$path" != / ]; do
      [ -z "$(find "$path" -maxdepth 0 ! -uid 0 -o -perm /022)" ] ||
        fail "a user other than root can change $path, from where the service runs. Make root its only writer, or copy $program to /usr/local/bin, run muster install from there, and restart the service"
      path=$(dirname "$path")
    done
    [ -e "$file" ] && { echo present=yes; return; }
    rm -f "$state"/new-* "$state"/.muster-*.part
    for directory in "$(dirname "$state")" "$(dirname "$program")"; do
      free=$(($(df --output=avail --block-size=1M "$directory" | tail -n 1)))
      [ $free -ge ${freeMiB} ] || fail "$directory has $free MiB free, and the upgrade needs ${freeMiB} MiB"
    done
    mkdir -p -m 700 "$state"`,

  checkUpload: String.raw`
    trap 'rm -f "$part"' EXIT
    case $file in *.deb)
      command -v dpkg-deb >/dev/null || fail "the machine has no dpkg, so it needs --binary"
      [ "$(dpkg-deb --field "$file" Package)" = muster ] || fail "the file is not a package of Muster"
      has=$(dpkg-deb --field "$file" Architecture); needs=$(dpkg --print-architecture)
      [ "$has" = "$needs" ] || fail "the package is for $has, and the machine needs $needs"
      echo "package=$(dpkg-deb --field "$file" Version)"
    esac
    unpack || exit 1
    ${checkProgram('"$part"').join("\n")}
    echo "version=$("$part" --version)"; echo "digest=$(digest "$part")"
    [ "$isPackaged" = true ] || return 0
    apt_install --download-only "$file" 2>/dev/null || { apt-get -qq update >&2; apt_install --download-only "$file"; }`,

  claim: String.raw`
    mkdir -p -m 700 "$state" && cd "$state" || exit 1
    [ -e record ] || rm -f "$previous" previous.deb started
    printf '%s\n' "$record" >part && sync --data part && echo "$run" >owner && mv part record && sync --data owner .`,

  install: `${asOwner}
    pid=$(agent_pid)
    if [ "$starter" = detached ] && [ -n "$pid" ]; then ${saveStart}
    fi
    if [ -e "$state/previous.deb" ] || [ -e "$previous" ]; then :
    elif [ "$isPackaged" = true ]; then ${savePackage}
    else cp "/proc/$pid/exe" "$part" && sync -f "$part" && mv "$part" "$previous" || exit 1; fi
    rm -f "$state/rebooted-from"
    if [ "$isPackaged" = true ]; then apt_install "$file"; else unpack && replace_program; fi &&
      start_agent && touch "$state/started" && return
    [ "$mayRollBack" = false ] || roll_back 2>/dev/null
    exit 1`,

  rollBack: `${asOwner}; roll_back`,

  probe: `${asOwner}; echo "pid=$(agent_pid)"; echo "boot=$(cat /proc/sys/kernel/random/boot_id)"`,

  reboot: `${asOwner}
    grep -q "$boot" /proc/sys/kernel/random/boot_id || return 0
    echo "$boot" >"$state/rebooted-from" && sync --data "$state/rebooted-from" "$state" || exit 1
    systemctl reboot || [ "$(systemctl is-system-running)" = stopping ]`,

  release: `if [ -e "$state/record" ]; then ${asOwner}; rm "$state/record" || exit 1; fi; ${removeFiles}`,

  cleanUp: `[ -e "$state/record" ] && return
    [ "$isComplete" = false ] || rm -f "$state/rebooted-from"; ${removeFiles}`,
};
