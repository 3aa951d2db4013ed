#!/bin/sh
{ # The braces keep the shell from running a script that has arrived only in part.

# Installs Muster @version@ on Linux, or its client on macOS. The script needs no root, and starts nothing.
#
#   MUSTER_INSTALL_DIR  the directory for the binary; the default is ~/.local/bin, or /usr/local/bin for root
#   MUSTER_RELEASE_URL  a mirror of the release folder; the checksums below still apply
set -eu
# By default, zsh runs an EXIT trap when the function that set it returns.
[ -z "${ZSH_VERSION:-}" ] || emulate sh

version='@version@'
release_url='@url@'

fail() {
  printf 'error: %s\nnext: %s\n' "$1" "$2" >&2
  exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }

# Sets the name, size and SHA-256 of the binary for this computer.
choose_binary() {
  system=$(uname -s) machine=$(uname -m)
  case $system in
    Linux)
      # Raspberry Pi OS runs 32-bit programs on a 64-bit kernel.
      [ "$(getconf LONG_BIT 2>/dev/null)" != 32 ] ||
        fail "this is a 32-bit system, and Muster needs a 64-bit one" "install the 64-bit edition of the operating system"
      case $(ldd --version 2>&1) in
        *musl*) fail "this system has the C library musl, and Muster needs glibc" "use a distribution such as Debian or Ubuntu" ;;
      esac
      ;;
    Darwin)
      # Under Rosetta, uname reports x86_64.
      [ "$machine" = arm64 ] || [ "$(PATH=$PATH:/usr/sbin sysctl -n hw.optional.arm64 2>/dev/null)" = 1 ] ||
        fail "this Mac has an Intel processor, and the client needs Apple silicon" "use a Linux virtual machine, or run muster on a machine of the fleet"
      machine=arm64
      ;;
    MINGW* | MSYS* | CYGWIN* | Windows*) fail "Muster does not run on Windows itself" "run this script in WSL" ;;
  esac
  case "$system $machine" in
    'Linux x86_64') name=muster-linux-x64 size='@x64.size@' digest='@x64.digest@' ;;
    'Linux aarch64') name=muster-linux-arm64 size='@arm64.size@' digest='@arm64.digest@' ;;
    'Darwin arm64') name=muster-darwin-arm64 size='@darwin-arm64.size@' digest='@darwin-arm64.digest@' ;;
    *) fail "there is no Muster for $system on $machine" "use Linux on x86-64 or arm64, or macOS on Apple silicon" ;;
  esac
}

choose_url() {
  release_url=${MUSTER_RELEASE_URL:-$release_url}
  case $release_url in
    *[@?#]*) ;;
    http://?* | https://?*) url=${release_url%/}/$name && return ;;
  esac
  fail "MUSTER_RELEASE_URL must be the http:// or https:// address of a folder, without a login or a query" "correct or unset that variable"
}

# Creates the directory, and sets its absolute path.
choose_directory() {
  directory=${MUSTER_INSTALL_DIR:-}
  if [ -z "$directory" ] && [ "$(id -u)" = 0 ]; then directory=/usr/local/bin; fi
  [ -n "$directory${HOME:-}" ] || fail "HOME is not set" "set MUSTER_INSTALL_DIR to the directory for the binary"
  directory=${directory:-$HOME/.local/bin}
  case $directory in
    /*) ;;
    \~/*) directory=$HOME/${directory#??} ;;
    *) directory=$PWD/$directory ;;
  esac
  mkdir -p "$directory" || fail "cannot create $directory" "$elsewhere"
  directory=$(cd "$directory" && pwd)
  target=$directory/muster
  [ ! -d "$target" ] || fail "$target is a directory" "$elsewhere"
}

has_right_digest() {
  if has sha256sum; then sum=$(sha256sum <"$1"); else sum=$(shasum -a 256 <"$1"); fi
  [ "${sum%% *}" = "$digest" ]
}

is_agents_binary() {
  if grep -qsF -e "ExecStart=$target up " -e "ExecStart=\"$target\" up " /etc/systemd/system/muster.service; then return 0; fi
  for process in /proc/[0-9]*; do
    # shellcheck disable=SC3013 # dash, BusyBox and bash all have -ef.
    if [ "$process/exe" -ef "$target" ] && tr '\0' '\n' <"$process/cmdline" | grep -qx up; then return 0; fi
  done
  return 1
}

# Creates a temporary directory beside the target, so that the final rename is atomic.
prepare_work() {
  work=$(mktemp -d "$directory/.muster-install.XXXXXX") || fail "cannot write to $directory" "$elsewhere"
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT PIPE TERM
  # Some file systems report a size of zero.
  free_kib=$(df -Pk "$work" 2>/dev/null | awk 'NR == 2 && $2 + 0 > 0 { print $4 }')
  [ "${free_kib:-$size}" -gt $((size / 1024)) ] ||
    fail "$directory has $((free_kib / 1024)) MiB free, and Muster needs $((size / 1048576 + 1)) MiB" "free some space, or $elsewhere"
  echo '#!/bin/sh' >"$work/probe"
  chmod 755 "$work/probe"
  "$work/probe" 2>/dev/null || fail "programs cannot run from $directory, probably because it is mounted with noexec" "$elsewhere"
}

# Writes the binary to standard output, because the snap of curl may not open files in hidden directories.
download() {
  if has curl; then
    curl --fail --silent --show-error --location --globoff --connect-timeout 60 --speed-limit 1 --speed-time 60 "$url"
  elif wget --version >/dev/null 2>&1; then
    wget --no-verbose --timeout 60 --tries 1 -O - "$url"
  else
    # The wget of BusyBox lacks those options.
    wget -q -O - "$url"
  fi
}

check_download() {
  case $(head -c 200 "$1" | LC_ALL=C tr -d '\000-\040' | head -c 1) in
    '<') fail "$url is a web page and not the binary; nothing was installed" "check the address, and whether a proxy asks for a login" ;;
  esac
  received=$(($(wc -c <"$1")))
  [ "$received" = "$size" ] || fail "$url has $received bytes instead of $size; nothing was installed" "$again"
  has_right_digest "$1" || fail "the SHA-256 of $url is not that of Muster $version; nothing was installed" "$again"
  chmod 755 "$1"
  case $("$1" --version </dev/null) in
    "$version ("*) ;;
    *) fail "Muster does not run on this system; nothing was installed" "use Linux with glibc, or macOS 13 or later" ;;
  esac
}

report_path() {
  found=$(command -v muster) || found=
  # shellcheck disable=SC3013
  [ ! "$found" -ef "$target" ] || return 0
  [ -z "$found" ] || printf 'warning: the command muster runs another copy, %s\n' "$found" >&2
  # shellcheck disable=SC2016 # The user's shell expands PATH.
  printf 'next: put the directory first on PATH, also in your shell'\''s startup file: export PATH="%s:$PATH"\n' "$directory" >&2
}

elsewhere="set MUSTER_INSTALL_DIR to another directory"
again="run the script again, or set MUSTER_RELEASE_URL to a mirror of this release"

choose_binary
choose_url
has curl || has wget || fail "the download needs curl or wget" "install one of them"
has sha256sum || has shasum || fail "checking the download needs sha256sum or shasum" "install one of them"
choose_directory
if [ -f "$target" ] && [ -x "$target" ] && has_right_digest "$target"; then
  printf 'Muster %s is already installed as %s\n' "$version" "$target"
else
  # The agent would change its version at its next start, without the checks of an upgrade.
  if is_agents_binary; then
    fail "an agent on this machine uses $target; nothing was installed" "$elsewhere, and upgrade the fleet with that binary: muster node upgrade HOST..."
  fi
  prepare_work
  printf 'downloading %s MiB from %s\n' $((size / 1048576)) "$url"
  download >"$work/muster" || fail "cannot download $url; nothing was installed" "$again"
  check_download "$work/muster"
  mv -f "$work/muster" "$target" || fail "cannot replace $target" "$elsewhere"
  printf 'installed Muster %s as %s\n' "$version" "$target"
fi
report_path
if [ "$system" = Linux ] && [ "$(id -u)" != 0 ]; then
  echo 'this copy is a client; to run an agent on this machine, install Muster for root, with "| sudo sh"'
fi

}
