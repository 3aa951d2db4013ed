# Publishes the release folder and the manual's site for a tag. See docs/internals/releasing.md.
# No host has run this workflow yet.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag matches package.json
        run: |
          expected=v$(jq --raw-output .version package.json)
          [ "$GITHUB_REF_NAME" = "$expected" ] || { echo "::error::package.json needs the tag $expected"; exit 1; }
      # check.sh downloads Bun with npm, and builds the npm package with it.
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # check.sh installs mdBook with micromamba.
      - uses: mamba-org/setup-micromamba@v3
      - run: sudo --preserve-env=GITHUB_SERVER_URL,GITHUB_REPOSITORY env "PATH=$PATH" .ci/run release site
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist/release
          if-no-files-found: error
      - uses: actions/upload-pages-artifact@v5
        with:
          path: dist/site
          # After the default of one day, the site job could not be run again.
          retention-days: 30

  # Nothing is published unless the client runs on a Mac.
  macos:
    needs: build
    runs-on: macos-15
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: dist/release
      - name: Install the client from a local web server
        env:
          MUSTER_RELEASE_URL: http://127.0.0.1:8000
        run: |
          python3 -m http.server --bind 127.0.0.1 --directory dist/release 8000 >/dev/null 2>&1 &
          curl --fail --silent --show-error --retry 8 --retry-connrefused "$MUSTER_RELEASE_URL/install.sh" | sh
          echo "$HOME/.local/bin" >>"$GITHUB_PATH"
      - name: Run commands that need no fleet
        run: |
          codesign --verify --verbose "$(command -v muster)"
          muster --version
          muster manual start/install
          muster manifest -f examples/site.yaml
          muster completion zsh >/dev/null
          muster context add test ssh://root@127.0.0.1
          muster context ls
          if muster up; then exit 1; fi
          ruby -c dist/release/muster.rb

  publish:
    needs: macos
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      # gh keeps the release as a draft until all files are uploaded.
      - run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "Muster ${GITHUB_REF_NAME#v}" \
            --prerelease="$IS_PRERELEASE" --notes "See [the changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}

  # Installs the published files with action.yml.
  verify:
    needs: publish
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./
      - run: muster --version

  site:
    needs: publish
    if: ${{ !contains(github.ref_name, '-') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v5
