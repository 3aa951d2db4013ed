# Runs ./check.sh all for each change, and the long run once a week.
# No host has run this workflow yet. The checks themselves are tested on Debian 12, not on Ubuntu.
name: check

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 120 || 60 }}
    strategy:
      fail-fast: false
      matrix:
        # Each part of the long run gets a job. The empty name runs ./check.sh all.
        part: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["unit", "simulation", "fleets", "years", "upgrade", "ingress", "failover", "data", "network", "vm", "runtime", "soak", "mediawiki", "compose", "commands", "servers"]'
          || '[""]') }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build earlier releases from their commits.
          fetch-depth: 0
          persist-credentials: false
      # check.sh downloads Bun with npm, and builds the npm package with it.
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # check.sh installs kubectl, Helm and kube-apiserver with micromamba.
      - uses: mamba-org/setup-micromamba@v3
      - run: sudo env "PATH=$PATH" .ci/run ${PART:+long build "$PART"}
        env:
          PART: ${{ matrix.part }}
