name: Install Muster
description: Installs the muster command of the release that this action belongs to, and adds it to PATH
runs:
  using: composite
  steps:
    - shell: bash
      run: sh "$GITHUB_ACTION_PATH/packaging/release/action.sh"
