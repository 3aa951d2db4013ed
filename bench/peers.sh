#!/usr/bin/env bash
# Installs the other orchestrators, builds Muster unless --binary names a build, and runs bench/peers.ts with the same arguments.
set -euo pipefail
caller=$PWD
source "$(dirname "${BASH_SOURCE[0]}")/../scripts/setup.sh"
no_labs=$(why_no_labs)
[ -z "$no_labs" ] || fail "cannot run the comparison: $no_labs"
{
  source scripts/system-tools.sh
  install_tools_for_agents
  install_peers
  install_bun_and_packages
  [[ " $*" =~ \ --(binary|report) ]] || bun run --silent build
} >&2
cd "$caller"
exec bun "$root/bench/peers.ts" "$@"
