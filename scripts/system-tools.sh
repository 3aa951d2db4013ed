# The functions that install system programs. Each `install_tools_for_*` installs one set, and all but `site` need root.
# The programs come from Debian, or from conda-forge if Debian lacks them. Most servers are only unpacked into .tools.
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
# With `--satisfy`, the arguments are dependencies such as "libpq5 (>= 15)", and a package that meets them is not upgraded.
install_packages() {
  local command=install
  [ "$1" != --satisfy ] || { command=satisfy && shift; }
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
    # By default, the upgrade of a library such as libpq5 also upgrades a server from the same source package.
    apt "$command" -y --no-remove --no-install-recommends -o Dpkg::Options::=--force-confold \
      -o APT::Get::Upgrade-By-Source-Package=false "$@" >/dev/null
  ) || fail "apt-get could not install: $*"
}

# Installs those dependencies of packages (AWK-CONDITION PACKAGE...) that meet the condition, in the versions that they require.
install_dependencies() {
  local condition=$1 dependencies
  shift
  has apt-get || fail "there is no apt-get; install the libraries of these packages yourself: $*"
  refresh_apt
  mapfile -t dependencies < <(LC_ALL=C apt-cache show --no-all-versions "$@" |
    sed -n 's/^Depends: //p' | sed 's/, /\n/g' | awk "$condition" | sort -u)
  [ "${#dependencies[@]}" = 0 ] || install_packages --satisfy "${dependencies[@]}"
}

# `need PROGRAM PACKAGE` collects the package if its program is missing, and install_missing installs all that were collected.
missing=()
need() { has "$1" || missing+=("$2"); }
install_missing() {
  [ "${#missing[@]}" = 0 ] || install_packages "${missing[@]}"
  missing=()
}

# Succeeds if the distribution has a package that only some tests need, and prints a notice otherwise.
is_offered() {
  ! has apt-get || is_available "$1" || { say "this distribution has no package $1; the tests that need it cannot run" && false; }
}

# Like install_missing, but leaves out the packages that the distribution lacks.
install_offered() {
  local package wanted=("${missing[@]}")
  missing=()
  for package in "${wanted[@]}"; do ! is_offered "$package" || missing+=("$package"); done
  install_missing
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

# Extracts whole packages (DIRECTORY PACKAGE...) into a directory of .tools, unless that directory exists.
unpack_tree() {
  local target=$tools/$1 work
  shift
  [ ! -d "$target" ] || return 0
  has apt-get || fail "there is no apt-get; extract these Debian packages into $target yourself: $*"
  say "unpacking into .tools: $*"
  refresh_apt
  work=$(mktemp -d)
  (
    trap 'rm -rf "$work"' EXIT
    chown _apt "$work" 2>/dev/null || true
    cd "$work" && apt download "$@" && rm -rf "$target.new" && mkdir -p "${target%/*}" &&
      for file in ./*.deb; do dpkg-deb --extract "$file" "$target.new" || exit; done &&
      mv -T "$target.new" "$target"
  ) || fail "these packages could not be fetched from Debian: $*"
}

# Runs a function (RELEASE FUNCTION) in a temporary directory. The function's apt commands take `apt_options` to use
# that Debian release in place of this machine's sources. With an empty RELEASE, they use this machine's sources.
with_debian_release() (
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  chown _apt "$work" 2>/dev/null || true
  cd "$work" || exit
  apt_options=()
  if [ -n "$1" ]; then
    mkdir -p lists/partial archives/partial
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $1 main" >sources.list
    apt_options=(-o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State=$work"
      -o Dir::State::status=/dev/null -o "Dir::Cache=$work" -o APT::Default-Release= -o Debug::NoLocking=true)
    apt "${apt_options[@]}" update || exit
  fi
  "$2"
)

# Downloads Debian's cloud kernel, from which test/vm-guest.ts builds the guest of the microVM tests. Ubuntu lacks it.
download_vm_kernel() {
  local kernel release=
  has apt-get || fail "there is no apt-get; put a Debian cloud kernel package at $tools/vm-kernel.deb yourself"
  say "downloading a guest kernel into .tools"
  kernel=linux-image-cloud-$(dpkg --print-architecture)
  is_available "$kernel" || release=bookworm
  fetch_kernel() {
    local package
    package=$(LC_ALL=C apt-cache "${apt_options[@]}" depends "$kernel" | awk '/Depends: linux-image/ {print $2}') &&
      apt "${apt_options[@]}" download "$package" && install -D -m 644 ./*.deb "$tools/vm-kernel.deb"
  }
  with_debian_release "$release" fetch_kernel || say "Debian's cloud kernel is not available, so the tests with a VM are skipped"
}

# Extracts uutils with its libraries, and writes a launcher for each command into .tools/uutils/bin.
# Debian 14 is the first release with a version as new as Ubuntu 26.04's.
unpack_uutils() {
  local target=$tools/uutils
  [ ! -d "$target" ] || return 0
  say "unpacking uutils into .tools"
  fetch_uutils() {
    local file loader
    apt "${apt_options[@]}" install -y --download-only --no-install-recommends rust-coreutils &&
      rm -rf "$target.new" && mkdir -p "$target.new/bin" &&
      for file in archives/*.deb; do dpkg-deb --extract "$file" "$target.new" || return; done &&
      cd "$target.new" && loader=$(compgen -G 'usr/lib/*-linux-gnu/ld-linux*') &&
      for file in usr/lib/cargo/bin/coreutils/*; do
        printf '#!/bin/sh\nroot=${0%%/*}/..\nexec "$root/%s" --library-path "$root/%s" "$root/%s" "$@"\n' \
          "$loader" "${loader%/*}" "$file" >"bin/${file##*/}" || return
      done &&
      chmod 755 bin/* && bin/sync --version >/dev/null && mv -T "$target.new" "$target"
  }
  with_debian_release forky fetch_uutils || say "uutils is not available, so its tests cannot run"
}

# Extracts PostgreSQL and MariaDB for test/e2e/database-image.ts, and installs only their libraries.
# Installing the servers would create accounts, databases and services.
unpack_databases() {
  [ ! -d "$tools/databases" ] || return 0
  has apt-get || fail "there is no apt-get; extract Debian's PostgreSQL and MariaDB into $tools/databases yourself"
  refresh_apt
  local major packages
  major=$(LC_ALL=C apt-cache depends postgresql | sed -n 's/^ *Depends: postgresql-\([0-9]*\)$/\1/p')
  packages=("postgresql-$major" "postgresql-client-$major" mariadb-server-core mariadb-client-core)
  # The images need neither PostgreSQL's JIT compiler nor MariaDB's client plugins.
  install_dependencies '/^lib/ && !/^lib(llvm|mariadb)/' "${packages[@]}"
  unpack_tree databases "${packages[@]}"
}

# Extracts the NFS and SMB servers that test/integration/network-volumes.test.ts runs in a guest, and installs only their libraries.
unpack_file_servers() {
  [ ! -d "$tools/file-servers" ] || return 0
  local packages=(nfs-kernel-server rpcbind samba samba-libs)
  has apt-get || fail "there is no apt-get; extract these Debian packages into $tools/file-servers yourself: ${packages[*]}"
  install_dependencies '/^lib/' "${packages[@]}"
  unpack_tree file-servers "${packages[@]}"
}

# Extracts cloud-init for its schema check, and installs only its Python libraries.
# Never install the package: its services would reconfigure this machine at the next boot.
unpack_cloud_init() {
  [ ! -d "$tools/cloud-init" ] || return 0
  has apt-get || fail "there is no apt-get; extract Debian's cloud-init into $tools/cloud-init yourself"
  # Newer releases of Ubuntu keep the program in cloud-init-base.
  local package=cloud-init
  ! is_available cloud-init-base || package=cloud-init-base
  install_dependencies '/^python3-/' "$package"
  unpack_tree cloud-init "$package"
}

# Installs programs from conda-forge. Without them their tests are skipped, or fail in CI.
# The arguments are a name for the set, its programs as one word, and its packages. OLD:NEW renames a program.
install_from_conda() {
  local stamp=$tools/$1-versions programs=$2 work=$tools/conda.new
  shift 2
  [ "$(cat "$stamp" 2>/dev/null)" != "$*" ] || return 0
  if ! has micromamba; then
    say "micromamba is missing; install it to get these programs from conda-forge: $programs"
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

# After a change of this version, run scripts/generate-kubernetes-types.ts.
kubernetes_version=1.34.3

# Installs the pinned kubectl, or Debian's older one on a machine without micromamba.
install_kubectl() {
  ! has micromamba || install_from_conda kubectl kubectl "kubernetes-client=$kubernetes_version"
  ! has kubectl || return 0
  # Debian 13 has renamed the package.
  if is_available kubectl; then unpack_program kubectl kubectl; elif is_offered kubernetes-client; then unpack_program kubernetes-client kubectl; fi
}

install_tools_for_site() { install_from_conda mdbook mdbook mdbook=0.5.2; }

# Installs stern and the official Python and JavaScript clients of Kubernetes, which only the long run needs.
# The JavaScript client needs a newer Node.js than Debian 12 has.
install_kubernetes_libraries() {
  local prefix=$tools/kubernetes-libraries work=$tools/conda.new
  local packages=(python-kubernetes=35.0.0 nodejs=26) library=@kubernetes/client-node@2.0.3
  [ -d /usr/lib/python3/dist-packages/kubernetes ] || install_packages python3-kubernetes
  install_from_conda stern stern stern=1.34.0
  install_from_conda leader-election kube-controller-manager "kubernetes-server=$kubernetes_version"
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

# Installs the programs for replicated volumes. The daemon's package depends on the Debian release.
install_replication() {
  has qemu-storage-daemon || missing+=(qemu-system-common qemu-utils)
  need nbdfuse libnbd-bin
  need fusermount3 fuse3
  need socat socat
  need mkfs.ext4 e2fsprogs
  install_missing
}

# The tests and benchmarks start containerd and Docker only in private namespaces.
install_docker() {
  { has containerd && has ctr; } || unpack_program containerd containerd usr/bin/{containerd,containerd-shim-runc-v2,ctr}
  if ! has dockerd; then
    install_dependencies '/^(lib|iptables)/' docker.io
    # This comes last, so that an interrupted run is repeated. The client hides a newer one, which may refuse this daemon.
    unpack_program docker.io dockerd usr/{sbin,bin}/{dockerd,docker-proxy} usr/bin/docker
  fi
  # From Debian 13, the client is a separate package.
  has docker || unpack_program docker-cli docker
}

# The reference for CDI devices. The package would add services and a CNI network.
unpack_podman() {
  install_dependencies '/^lib/' podman
  unpack_program podman podman
}

# Installs the orchestrators that bench/peers.ts measures.
install_peers() {
  has socat || install_packages socat
  install_docker
  install_from_conda peers "nomad etcd kube-apiserver kube-controller-manager kube-scheduler kubelet" \
    nomad=1.11.3 etcd=3.4.16 "kubernetes-server=$kubernetes_version" "kubernetes-node=$kubernetes_version"
}

# Installing the package would create an account, host keys and a service. The tests run sshd only inside lab machines.
unpack_sshd() {
  install_dependencies '/^lib/' openssh-server
  unpack_program openssh-server sshd usr/sbin/sshd usr/lib/openssh/sshd-session usr/lib/openssh/sshd-auth
}

# Installs the programs that agents and labs need.
install_tools_for_agents() {
  need runc runc
  need conmon conmon
  need apparmor_parser apparmor
  need catatonit catatonit
  need nft nftables
  need wg wireguard-tools
  # The test machine's kernel may lack WireGuard.
  need wireguard-go wireguard-go
  need ip iproute2
  need sysctl procps
  need mount mount
  need unshare util-linux
  need nsenter util-linux
  need umoci umoci
  need skopeo skopeo
  need curl curl
  need busybox busybox-static
  [ -e /etc/ssl/certs/ca-certificates.crt ] || missing+=(ca-certificates)
  install_missing
  # Installing busybox-static would remove the busybox package, from which Debian builds the initramfs.
  has_static_busybox || unpack_program busybox-static busybox bin/busybox usr/bin/busybox
  has docker-registry || unpack_program docker-registry docker-registry
}

install_tools_for_packages() {
  need dh debhelper
  need help2man help2man
  need npm npm
  install_missing
}

# Installs an emulator and a C library for the other CPU architecture, with which the build runs that binary.
install_tools_for_emulator() {
  if [ "$(uname -m)" = x86_64 ]; then
    need qemu-aarch64 qemu-user
    [ -e /usr/aarch64-linux-gnu/lib ] || missing+=(libc6-arm64-cross)
  else
    need qemu-x86_64 qemu-user
    [ -e /usr/x86_64-linux-gnu/lib ] || missing+=(libc6-amd64-cross)
  fi
  install_missing
}

# Installs the programs that check generated files or serve as peers in a few unit tests.
install_tools_for_unit() {
  need git git
  need openssl openssl
  need bsdtar libarchive-tools
  need readelf binutils
  need xz xz-utils
  need zstd zstd
  need bzip2 bzip2
  need zsh zsh
  need fish fish
  need systemd-analyze systemd
  install_offered
  has nats-server || ! is_offered nats-server || unpack_program nats-server nats-server usr/sbin/nats-server
  ! has promtool || return 0
  # From Debian 13, promtool is a separate package.
  if is_available promtool; then unpack_program promtool promtool; else unpack_program prometheus promtool; fi
}

# Installs the programs that the files of test/smoke.txt need.
install_tools_for_smoke() {
  need crun crun
  # The ingress proxy. install_packages keeps its service from starting.
  need haproxy haproxy
  # A certificate authority for tests, with a DNS server.
  need pebble pebble
  need openssl openssl
  # A stateful server for tests of multi-service applications. This package has the binary without the service.
  need redis-cli redis-tools
  # A database for the volume move tests.
  need sqlite3 sqlite3
  install_offered
  install_replication
  has restic || unpack_program restic restic
  # The server for restic's REST protocol. It stays off PATH, where the other tests expect a newer version.
  unpack_tree debian-rclone rclone
  install_kubectl
}

# Installs the programs that any test outside the long run needs.
install_tools_for_all() {
  # MicroVMs.
  if [ "$(uname -m)" = x86_64 ]; then need qemu-system-x86_64 qemu-system-x86; else need qemu-system-aarch64 qemu-system-arm; fi
  # From Debian 13, virtiofsd is not part of QEMU.
  [ -x /usr/libexec/virtiofsd ] || [ -x /usr/lib/qemu/virtiofsd ] || ! is_available virtiofsd || missing+=(virtiofsd)
  need mkfs.erofs erofs-utils
  need lz4 lz4
  need as binutils
  # The WebAssembly test programs and the example are compiled from C.
  need clang clang
  need wasm-ld lld
  [ -e /usr/lib/wasm32-wasi/libc.a ] || missing+=(wasi-libc)
  compgen -G '/usr/lib/llvm-*/lib/clang/*/lib/wasi/*wasm32.a' >/dev/null || missing+=(libclang-rt-dev-wasm32)
  # The image for examples/outages is built from Debian's Python.
  [ -x /usr/bin/python3 ] || missing+=(python3)
  # musl resolves DNS names differently from glibc.
  need musl-gcc musl-tools
  # An HTTP proxy for the WebSocket transport. This package has the binary without the service.
  need tinyproxy tinyproxy-bin
  # The builder for `apply --build`.
  need buildah buildah
  # From Debian 13, buildah fails without netavark, which it does not depend on.
  [ -x /usr/lib/podman/netavark ] || ! is_available netavark || missing+=(netavark)
  # The packages are tested in a minimal Debian system.
  need mmdebstrap mmdebstrap
  [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || missing+=(debian-archive-keyring)
  need ssh openssh-client
  need chromium chromium
  # The load generator for bench/ingress.ts.
  need wrk wrk
  [ -x /usr/lib/cni/ptp ] || missing+=(containernetworking-plugins)
  # The checker of the install script. The script is also tested with wget and shasum.
  need shellcheck shellcheck
  need wget wget
  need shasum perl
  # gVisor is not packaged for every architecture or Debian release. Its tests report when it is missing.
  if ! has runsc && has apt-cache; then
    [ "${#missing[@]}" -eq 0 ] || refresh_apt
    if apt-cache show runsc >/dev/null 2>&1; then missing+=(runsc); fi
  fi
  install_offered
  install_tools_for_packages
  install_tools_for_emulator
  install_tools_for_unit
  install_tools_for_smoke
  install_docker
  has podman || unpack_podman
  [ -e "$tools/vm-kernel.deb" ] || download_vm_kernel
  unpack_databases
  unpack_cloud_init
  unpack_file_servers
  # The tests enable this firewall only inside lab machines.
  unpack_tree ufw ufw
  has sshd || unpack_sshd
  has prometheus || unpack_program prometheus prometheus
  has prometheus-node-exporter || unpack_program prometheus-node-exporter prometheus-node-exporter
  # The other Kubernetes clients, and the reference API server.
  install_from_conda kubernetes "helm k9s kube-apiserver etcd" \
    "kubernetes-server=$kubernetes_version" kubernetes-helm=4.2.0 k9s=0.50.18 etcd=3.4.16
  # An S3 server. Debian's rclone 1.60 has no `serve s3`.
  install_from_conda rclone rclone rclone=1.73.3
  # The verifier of the sign-in example.
  install_from_conda oauth2-proxy oauth2-proxy oauth2-proxy=7.15.1
  install_from_conda actionlint actionlint actionlint=1.7.12
  install_tools_for_site
}

# Installs the programs that only the long run needs.
install_tools_for_long() {
  has mkfs.xfs || install_packages xfsprogs
  has strace || install_packages strace
  unpack_uutils
  install_kubernetes_libraries
  install_peers
  install_from_conda docker-compose docker-compose docker-compose=5.5.1
}
