# The functions with which check.sh and demo.sh examine the machine, and install Bun and the npm packages.
# They work for any user, and install only into the clone's .tools and node_modules.

unset CDPATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root"
tools="$root/.tools"

# Use colours only on a terminal, and honour NO_COLOR (no-color.org).
bold= cyan= plain=
if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then bold=$'\033[1m' cyan=$'\033[36m' plain=$'\033[0m'; fi
say() { printf '%s==> %s%s\n' "$bold" "$*" "$plain"; }
fail() {
  printf 'error: %s\n' "$*" >&2
  exit 1
}

[ "$(uname -s)" = Linux ] || fail "Muster and its tests need Linux, and this is $(uname -s); use a Linux virtual machine"

# Programs that root installs or builds must be readable by the clone's owner, and by the users in a lab.
umask 022

# After a plain `su`, root's PATH lacks the directories of runc and nft.
export PATH="$tools/bin:$PATH:/usr/local/sbin:/usr/sbin:/sbin"

has() { command -v "$1" >/dev/null 2>&1; }
is_root() { [ "$(id -u)" = 0 ]; }

# Prints why this process cannot run labs, and what to do. Prints nothing if it can.
why_no_labs() {
  local advice="use a virtual machine or a privileged container" name output
  is_root || { echo "labs need root for network namespaces and containers; use sudo" && return; }
  for name in setpriv unshare findmnt; do
    has "$name" || { echo "$name is missing; install util-linux" && return; }
  done
  output=$(LC_ALL=C setpriv --dump --dump | sed -n 's/^Effective capabilities: //p')
  for name in sys_admin net_admin; do
    [[ ,$output, == *,$name,* ]] || { echo "labs need the capability $name, which root lacks here; $advice" && return; }
  done
  output=$(unshare --net --mount true 2>&1) || { echo "labs need network and mount namespaces ($output); $advice" && return; }
  # Both versions of cgroups work.
  while read -r name; do
    [ ! -w "$name" ] || return 0
  done <<<"$(findmnt --list --noheadings --types cgroup,cgroup2 --output TARGET)"
  echo "labs need a writable cgroup file system in /sys/fs/cgroup; $advice"
}

# Creates a directory in the clone, or fails if this user cannot write to it.
require_writable() {
  mkdir -p "$1" 2>/dev/null && [ -w "$1" ] ||
    fail "this user cannot write to $root/$1; use a clone of your own, or run: sudo chown -R $(id -u) $(printf %q "$root")"
}

# Downloads the archive of an npm package (NAME VERSION) into the current directory.
download_npm_package() {
  local registry=${npm_config_registry:-${NPM_CONFIG_REGISTRY:-https://registry.npmjs.org}}
  local url=${registry%/}/$1/-/${1##*/}-$2.tgz
  # npm comes first, because it knows the user's mirror. Its private cache needs no writable home directory.
  if has npm; then
    npm pack --cache "$PWD/cache" --loglevel=error --no-update-notifier "$1@$2" >/dev/null
  elif has curl; then
    curl --fail --silent --show-error --location --connect-timeout 30 --output package.tgz "$url"
  else
    wget --no-verbose --timeout 30 --tries 2 --output-document package.tgz "$url"
  fi
}

# Installs the given version of Bun from the npm package for this architecture.
install_bun() {
  local version=$1 package work advice="or put Bun $1 on PATH"
  case "$(uname -m)" in
    x86_64) package=@oven/bun-linux-x64 ;;
    aarch64) package=@oven/bun-linux-aarch64 ;;
    *) fail "Bun runs on x86_64 and aarch64, not on $(uname -m)" ;;
  esac
  has npm || has curl || has wget || fail "downloading Bun needs curl, wget or npm; install one of them, $advice"
  require_writable .tools/bin
  say "installing Bun $version from npm into .tools"
  work=$(mktemp -d -p "$tools/bin")
  (
    trap 'rm -rf "$work"' EXIT
    cd "$work" && download_npm_package "$package" "$version" && tar -xzf ./*.tgz --no-same-owner package/bin/bun &&
      chmod 755 package/bin/bun && mv -f package/bin/bun "$tools/bin/bun"
  ) || fail "$package@$version could not be downloaded; check the network, set https_proxy or npm_config_registry, $advice"
  ln -sf bun "$tools/bin/bunx"
  hash -r
  [ "$(bun --version)" = "$version" ] || fail "$package does not run on this machine; delete .tools/bin/bun, and put another build of Bun $version on PATH"
}

# After sudo, gives the clone's owner the directories that a later run without root writes to.
restore_ownership() {
  is_root && [ ! -O "$root" ] || return 0
  mkdir -p dist node_modules .tools/{bin,bun-cache}
  # Some file systems that a virtual machine shares with its host refuse chown.
  chown --quiet --no-dereference --reference="$root" dist .tools .tools/bin || true
  chown --quiet --recursive --reference="$root" node_modules .tools/bun-cache || true
}

# Puts the pinned version of Bun on PATH, and makes node_modules match the lock file.
install_bun_and_packages() {
  local version output certificates=/etc/ssl/certs/ca-certificates.crt
  # Make Bun and npm trust the system's CA certificates, so that they work behind a corporate proxy.
  [ ! -e "$certificates" ] || export NODE_EXTRA_CA_CERTS=${NODE_EXTRA_CA_CERTS:-$certificates}
  version=$(sed -n 's/.*"packageManager": "bun@\([^"]*\)".*/\1/p' package.json)
  [ -n "$version" ] || fail "package.json has no Bun version in packageManager"
  [ "$(bun --version 2>/dev/null || true)" = "$version" ] || install_bun "$version"
  if [ -x node_modules ] && [ ! -w node_modules ]; then
    say "this user cannot write to node_modules, so its packages are not updated"
    return
  fi
  [ -d node_modules ] || say "installing the packages of bun.lock"
  require_writable node_modules
  output=$(BUN_INSTALL_CACHE_DIR=${BUN_INSTALL_CACHE_DIR:-$tools/bun-cache} bun install --frozen-lockfile 2>&1) ||
    fail "the packages of bun.lock could not be installed:"$'\n'"$output"
  restore_ownership
}
