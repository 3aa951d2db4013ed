#!/bin/sh
# The script of action.yml. Installs the release whose version is in the action's own package.json, so that a
# workflow may pin the action by a tag or by a commit.
set -eu

version=$(sed -n 's/^  "version": "\(.*\)",$/\1/p' "$GITHUB_ACTION_PATH/package.json")
# The runner unpacks an action into _actions/OWNER/REPO/REF. Any other path is in the workflow's own checkout.
# github.action_repository is no alternative: inside another composite action, it names that action's repository.
repository=$(echo "$GITHUB_ACTION_PATH" | sed -n 's|.*/_actions/\([^/]*/[^/]*\)/.*|\1|p')
repository=${repository:-$GITHUB_REPOSITORY}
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
