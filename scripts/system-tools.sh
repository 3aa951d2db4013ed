# Installs the programs that agents and labs need, and with `with_tests=yes` or `with_packaging=yes` also those for that task. Needs root.
# They come from Debian and (for the Kubernetes tests) conda-forge. Most servers are only unpacked into .tools.
# check.sh, demo.sh and bench/peers.sh source this file after setup.sh.

# busybox must be statically linked, because the test images contain no C library.
has_static_busybox() { has busybox && ! head -c 4096 "$(command -v busybox)" | grep -q ld-linux; }

apt() { NEEDRESTART_SUSPEND=1 DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@"; }

apt_is_fresh=no
refresh_apt() {
  [ "$apt_is_fresh" = no ] || return 0
  # Ignore errors from unrelated apt sources. The installation fails later if a package is unavailable.
  apt update || say "apt-get update complained; going on"
  apt_is_fresh=yes
}

# Succeeds if this release of the distribution has the package.
is_available() { has apt-get && refresh_apt && LC_ALL=C apt-cache show "$1" 2>/dev/null | grep '^Filename: ' >/dev/null; }

# Installs packages without starting their services. Fails if that would remove another package.
install_packages() {
  has apt-get || fail "there is no apt-get; install these yourself: $*"
  say "installing Debian packages: $*"
  refresh_apt
  (
    policy=/usr/sbin/policy-rc.d
    if [ ! -e "$policy" ]; then
      trap 'rm -f "$policy"' EXIT
      printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod 755 "$policy"
    fi
    # This command must be last, because it sets the subshell's exit code.
    apt install -y --no-remove --no-install-recommends -o Dpkg::Options::=--force-confold "$@" >/dev/null
  ) || fail "apt-get could not install: $*"
}

# Extracts a package's program without installing its service. Extra arguments name the files to extract instead of usr/bin/PROGRAM.
unpack_program() {
  local package=$1 program=$2
  shift 2
  has apt-get || fail "there is no apt-get; install $program yourself"
  say "unpacking $program into .tools"
  refresh_apt
  local work
  work=$(mktemp -d)
  (
    trap 'rm -rf "$work"' EXIT
    # apt downloads as the user _apt, which needs write access here.
    chown _apt "$work" 2>/dev/null || true
    cd "$work" &&
      apt download "$package" &&
      dpkg-deb --extract "$package"_*.deb tree &&
      for file in "${@:-usr/bin/$program}"; do
        [ ! -e "tree/$file" ] || install -D -m 755 "tree/$file" "$tools/bin/${file##*/}" || exit
      done &&
      [ -x "$tools/bin/$program" ]
  ) || fail "$program could not be fetched from Debian"
}

# Downloads Debian's cloud kernel, from which test/vm-guest.ts builds the guest of the microVM tests.
download_vm_kernel() {
  has apt-get || fail "there is no apt-get; put a Debian cloud kernel package at $tools/vm-kernel.deb yourself"
  say "downloading a guest kernel into .tools"
  refresh_apt
  local work package
  package=$(LC_ALL=C apt-cache depends "linux-image-cloud-$(dpkg --print-architecture)" | awk '/Depends: linux-image/ {print $2}')
  work=$(mktemp -d)
  (
    trap 'rm -rf "$work"' EXIT
    chown _apt "$work" 2>/dev/null || true
    cd "$work" && apt download "$package" && install -D -m 644 ./*.deb "$tools/vm-kernel.deb"
  ) || fail "the guest kernel could not be fetched from Debian"
}

# Extracts PostgreSQL and MariaDB for test/e2e/database-image.ts, and installs only their libraries.
# Installing the servers would create accounts, databases and services.
unpack_databases() {
  [ ! -d "$tools/databases" ] || return 0
  has apt-get || fail "there is no apt-get; extract Debian's PostgreSQL and MariaDB into $tools/databases yourself"
  say "unpacking PostgreSQL and MariaDB into .tools"
  refresh_apt
  local work major packages
  major=$(LC_ALL=C apt-cache depends postgresql | sed -n 's/^ *Depends: postgresql-\([0-9]*\)$/\1/p')
  packages=("postgresql-$major" "postgresql-client-$major" mariadb-server-core mariadb-client-core)
  # The images need neither PostgreSQL's JIT compiler nor MariaDB's client plugins.
  # shellcheck disable=SC2046
  install_packages --no-upgrade $(LC_ALL=C apt-cache depends "${packages[@]}" |
    sed -n '/libllvm\|libmariadb/d; s/^ *Depends: \(lib[^ ]*\)$/\1/p' | sort -u)
  work=$(mktemp -d)
  (
    trap 'rm -rf "$work"' EXIT
    chown _apt "$work" 2>/dev/null || true
    cd "$work" && apt download "${packages[@]}" && rm -rf "$tools/databases.new" && mkdir -p "$tools" &&
      for file in ./*.deb; do dpkg-deb --extract "$file" "$tools/databases.new" || exit; done &&
      mv -T "$tools/databases.new" "$tools/databases"
  ) || fail "PostgreSQL and MariaDB could not be fetched from Debian"
}

# Extracts cloud-init for its schema check, and installs only its Python libraries.
# Never install the package: its services would reconfigure this machine at the next boot.
unpack_cloud_init() {
  has apt-get || fail "there is no apt-get; extract Debian's cloud-init into $tools/cloud-init yourself"
  say "unpacking cloud-init into .tools"
  refresh_apt
  # shellcheck disable=SC2046
  install_packages --no-upgrade $(LC_ALL=C apt-cache depends cloud-init | sed -n 's/^ *Depends: \(python3-[^ ]*\)$/\1/p')
  local work
  work=$(mktemp -d)
  (
    trap 'rm -rf "$work"' EXIT
    chown _apt "$work" 2>/dev/null || true
    cd "$work" && apt download cloud-init && rm -rf "$tools/cloud-init.new" && mkdir -p "$tools" &&
      dpkg-deb --extract cloud-init_*.deb "$tools/cloud-init.new" && mv -T "$tools/cloud-init.new" "$tools/cloud-init"
  ) || fail "cloud-init could not be fetched from Debian"
}

# Installs programs from conda-forge. Without them their tests are skipped, or fail in CI.
# The arguments are a name for the set, its programs as one word, and its packages. OLD:NEW renames a program.
install_from_conda() {
  local stamp=$tools/$1-versions programs=$2 work=$tools/conda.new
  shift 2
  [ "$(cat "$stamp" 2>/dev/null)" != "$*" ] || return 0
  if ! has micromamba; then
    say "micromamba is missing; install it to run the tests that need these programs: $programs"
    return 0
  fi
  say "installing from conda-forge into .tools: $*"
  (
    trap 'rm -rf "$work"' EXIT
    # The programs need only the C library. A private HOME keeps root-owned files out of the user's.
    rm -rf "$work" && mkdir -p "$work" "$tools/bin" &&
      HOME=$work micromamba create --yes --quiet --no-deps --root-prefix "$work/root" --prefix "$work/env" \
        --override-channels --channel conda-forge "$@" >/dev/null &&
      for program in $programs; do mv -f "$work/env/bin/${program%:*}" "$tools/bin/${program#*:}" || exit; done &&
      echo "$*" >"$stamp"
  ) || say "micromamba could not install them, so the tests that need them cannot run"
}

# Installs the Kubernetes clients and the reference API server.
# After a change of the Kubernetes version, run scripts/generate-kubernetes-types.ts.
install_kubernetes_tools() {
  install_from_conda kubernetes "kubectl helm k9s kube-apiserver etcd" \
    kubernetes-client=1.34.3 kubernetes-server=1.34.3 kubernetes-helm=4.2.0 k9s=0.50.18 etcd=3.4.16
}

# Installs stern and the official Python and JavaScript clients of Kubernetes, which only the long run needs.
# The JavaScript client needs a newer Node.js than Debian 12 has.
install_kubernetes_libraries() {
  local prefix=$tools/kubernetes-libraries work=$tools/conda.new
  local packages=(python-kubernetes=35.0.0 nodejs=24) library=@kubernetes/client-node@2.0.2
  [ -d /usr/lib/python3/dist-packages/kubernetes ] || install_packages python3-kubernetes
  install_from_conda stern stern stern=1.34.0
  install_from_conda leader-election kube-controller-manager kubernetes-server=1.34.3
  # Debian builds Prometheus without Kubernetes service discovery.
  install_from_conda prometheus prometheus:prometheus-upstream prometheus=2.34.0
  has micromamba && [ "$(cat "$prefix/versions" 2>/dev/null)" != "${packages[*]} $library" ] || return 0
  say "installing into .tools: ${packages[*]} $library"
  (
    trap 'rm -rf "$work"' EXIT
    rm -rf "$prefix" && mkdir -p "$work" &&
      HOME=$work micromamba create --yes --quiet --root-prefix "$work/root" --prefix "$prefix" \
        --override-channels --channel conda-forge "${packages[@]}" >/dev/null &&
      npm install --silent --ignore-scripts --no-audit --cache "$work/npm" --prefix "$prefix" "$library" &&
      echo "${packages[*]} $library" >"$prefix/versions"
  ) || say "the installation failed, so the tests that need them cannot run"
}

# Installs restic and an S3 server, which only the long run needs. Debian's rclone 1.60 has no `serve s3`.
install_backup_tools() {
  has mkfs.xfs || install_packages xfsprogs
  has restic || unpack_program restic restic
  install_from_conda rclone rclone rclone=1.73.3
}

missing=()
need() { has "$1" || missing+=("$2"); }
need runc runc
need conmon conmon
need apparmor_parser apparmor
need catatonit catatonit
need nft nftables
need ip iproute2
need sysctl procps
need mount mount
need unshare util-linux
need nsenter util-linux
need umoci umoci
need skopeo skopeo
need curl curl
need busybox busybox-static
if [ "${with_tests:-no}" = yes ] || [ "${with_packaging:-no}" = yes ]; then
  need dh debhelper
  need help2man help2man
  need npm npm
fi
# Tools that only the tests need: other runtimes, and the shells and programs that validate generated files.
if [ "${with_tests:-no}" = yes ]; then
  need crun crun
  # MicroVMs.
  if [ "$(uname -m)" = x86_64 ]; then need qemu-system-x86_64 qemu-system-x86; else need qemu-system-aarch64 qemu-system-arm; fi
  # From Debian 13, virtiofsd is not part of QEMU.
  [ -x /usr/libexec/virtiofsd ] || [ -x /usr/lib/qemu/virtiofsd ] || ! is_available virtiofsd || missing+=(virtiofsd)
  need mkfs.erofs erofs-utils
  need lz4 lz4
  need as binutils
  need xz xz-utils
  # The WebAssembly test programs and the example are compiled from C.
  need clang clang
  need wasm-ld lld
  [ -e /usr/lib/wasm32-wasi/libc.a ] || missing+=(wasi-libc)
  compgen -G '/usr/lib/llvm-*/lib/clang/*/lib/wasi/*wasm32.a' >/dev/null || missing+=(libclang-rt-dev-wasm32)
  need openssl openssl
  need zstd zstd
  need bzip2 bzip2
  # The image for examples/outages is built from Debian's Python.
  [ -x /usr/bin/python3 ] || missing+=(python3)
  # A stateful server for tests of multi-service applications. This package has the binary without the service.
  need redis-cli redis-tools
  # A database for the volume move tests.
  need sqlite3 sqlite3
  # musl resolves DNS names differently from glibc.
  need musl-gcc musl-tools
  need zsh zsh
  need fish fish
  need systemd-analyze systemd
  # The test machine's kernel may lack WireGuard.
  need wg wireguard-tools
  need wireguard-go wireguard-go
  # An HTTP proxy for the WebSocket transport. This package has the binary without the service.
  need tinyproxy tinyproxy-bin
  # The builder for `apply --build`.
  need buildah buildah
  # From Debian 13, buildah fails without netavark, which it does not depend on.
  [ -x /usr/lib/podman/netavark ] || ! is_available netavark || missing+=(netavark)
  # The packages are tested in a minimal Debian system.
  need mmdebstrap mmdebstrap
  [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || missing+=(debian-archive-keyring)
  need git git
  need ssh openssh-client
  need chromium chromium
  # The ingress proxy. install_packages keeps its service from starting.
  need haproxy haproxy
  # A certificate authority for tests, with a DNS server.
  need pebble pebble
  # The load generator for bench/ingress.ts.
  need wrk wrk
  [ -x /usr/lib/cni/ptp ] || missing+=(containernetworking-plugins)
  # An emulator and a C library for the other CPU architecture.
  if [ "$(uname -m)" = x86_64 ]; then
    need qemu-aarch64 qemu-user
    [ -e /usr/aarch64-linux-gnu/lib ] || missing+=(libc6-arm64-cross)
  else
    need qemu-x86_64 qemu-user
    [ -e /usr/x86_64-linux-gnu/lib ] || missing+=(libc6-amd64-cross)
  fi
  # gVisor is not packaged for every architecture or Debian release. Its tests report when it is missing.
  if ! has runsc && has apt-cache; then
    [ "${#missing[@]}" -eq 0 ] || refresh_apt
    if apt-cache show runsc >/dev/null 2>&1; then missing+=(runsc); fi
  fi
fi
[ -e /etc/ssl/certs/ca-certificates.crt ] || missing+=(ca-certificates)
if [ "${#missing[@]}" -gt 0 ]; then install_packages "${missing[@]}"; fi
# Installing busybox-static would remove the busybox package, from which Debian builds the initramfs.
has_static_busybox || unpack_program busybox-static busybox bin/busybox usr/bin/busybox

# Installs the programs for replicated volumes. The daemon's package depends on the Debian release.
install_replication() {
  local missing=()
  has qemu-storage-daemon || missing+=(qemu-system-common qemu-utils)
  need nbdfuse libnbd-bin
  need fusermount3 fuse3
  need socat socat
  need mkfs.ext4 e2fsprogs
  [ "${#missing[@]}" = 0 ] || install_packages "${missing[@]}"
}
[ "${with_tests:-no}" = no ] || install_replication
has docker-registry || unpack_program docker-registry docker-registry
[ "${with_tests:-no}" = no ] || [ -e "$tools/vm-kernel.deb" ] || download_vm_kernel
[ "${with_tests:-no}" = no ] || unpack_databases
[ "${with_tests:-no}" = no ] || [ -d "$tools/cloud-init" ] || unpack_cloud_init
[ "${with_tests:-no}" = no ] || install_kubernetes_tools
[ "${with_tests:-no}" = no ] || [ "${LONG:-0}" = 0 ] || install_backup_tools
[ "${with_tests:-no}" = no ] || [ "${LONG:-0}" = 0 ] || install_kubernetes_libraries
if [ "${with_tests:-no}" = yes ] && ! has promtool; then
  # From Debian 13, promtool is a separate package.
  if is_available promtool; then unpack_program promtool promtool; else unpack_program prometheus promtool; fi
fi
[ "${with_tests:-no}" = no ] || has prometheus || unpack_program prometheus prometheus
[ "${with_tests:-no}" = no ] || has prometheus-node-exporter || unpack_program prometheus-node-exporter prometheus-node-exporter
[ "${with_tests:-no}" = no ] || has nats-server || unpack_program nats-server nats-server usr/sbin/nats-server
# The tests and benchmarks start containerd and Docker only in private namespaces.
install_docker() {
  { has containerd && has ctr; } || unpack_program containerd containerd usr/bin/{containerd,containerd-shim-runc-v2,ctr}
  if ! has dockerd; then
    refresh_apt
    # shellcheck disable=SC2046
    install_packages iptables $(LC_ALL=C apt-cache depends docker.io | sed -n 's/^ *Depends: \(libdevmapper[^ ]*\)$/\1/p')
    # This comes last, so that an interrupted run is repeated. The client hides a newer one, which may refuse this daemon.
    unpack_program docker.io dockerd usr/sbin/{dockerd,docker-proxy} usr/bin/docker
  fi
  # From Debian 13, the client is a separate package.
  has docker || unpack_program docker-cli docker
}
[ "${with_tests:-no}" = no ] || install_docker

# Installs the orchestrators that bench/peers.ts measures.
install_peers() {
  has socat || install_packages socat
  install_docker
  install_from_conda peers "nomad etcd kube-apiserver kube-controller-manager kube-scheduler kubelet" \
    nomad=1.11.3 etcd=3.4.16 kubernetes-server=1.34.3 kubernetes-node=1.34.3
}
[ "${with_tests:-no}" = no ] || [ "${LONG:-0}" = 0 ] || install_peers
# Installing the package would create an account, host keys and a service. The tests run sshd only inside lab machines.
if [ "${with_tests:-no}" = yes ] && ! has sshd; then
  unpack_program openssh-server sshd usr/sbin/sshd usr/lib/openssh/sshd-session usr/lib/openssh/sshd-auth
  # shellcheck disable=SC2046
  install_packages $(apt-cache depends openssh-server | sed -n 's/^ *Depends: \(lib\(wrap\|wtmpdb\)[^ ]*\)$/\1/p')
fi
