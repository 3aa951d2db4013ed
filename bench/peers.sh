#!/usr/bin/env bash
# Installs the other orchestrators and the files of the large image, builds Muster unless --binary names a build, and runs bench/peers.ts with the same arguments.
set -euo pipefail
caller=$PWD
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/setup.sh"
no_labs=$(why_no_labs)
[ -z "$no_labs" ] || fail "cannot run the comparison: $no_labs"
{
  source scripts/system-tools.sh
  install_tools_for_agents
  install_peers
  # Docker and containerd decompress layers faster if they find this program.
  has unpigz || unpack_program pigz unpigz
  # Each directory becomes a layer of the large image.
  unpack_tree peers-image/1-system libc6 coreutils bash dpkg apt util-linux perl-base tzdata
  unpack_tree peers-image/2-tools git rclone
  unpack_tree peers-image/3-application python3-django prometheus
  install_bun_and_packages
  [[ " $*" =~ \ --(binary|report) ]] || bun run --silent build
} >&2
cd "$caller"
exec bun "$root/bench/peers.ts" "$@"
