#!/bin/sh
# The script of action.yml. Installs the release whose version is in the action's own package.json, so that a
# workflow may pin the action by a tag or by a commit.
set -eu

version=$(sed -n 's/^  "version": "\(.*\)",$/\1/p' "$GITHUB_ACTION_PATH/package.json")
# ACTION_REPOSITORY is empty for an action in the workflow's own checkout.
repository=${ACTION_REPOSITORY:-$GITHUB_REPOSITORY}
directory=$RUNNER_TEMP/muster-$version
mkdir -p "$directory/bin"

# The script has the checksums, so it never comes from a mirror.
curl --fail --silent --show-error --location --retry 3 --max-time 60 --output "$directory/install.sh" \
  "$GITHUB_SERVER_URL/$repository/releases/download/v$version/install.sh" || {
  echo "::error::cannot download the release v$version of $repository; use the action at the tag or commit of a published release"
  exit 1
}
MUSTER_INSTALL_DIR=$directory/bin PATH=$directory/bin:$PATH sh "$directory/install.sh"
echo "$directory/bin" >>"$GITHUB_PATH"
