/**
 * Checks out the GitOps repository through a sidecar container that runs the git binary.
 *
 * The git binary works with ssh and with any git server. Only the sidecar has the credentials, so the
 * container that parses the repository's files cannot leak them.
 *
 * The containers communicate through a shared in-memory folder:
 * - The add-on writes a request ID to the named pipe `ask`. The sidecar responds with a file named after that
 *   ID.
 * - The file `patterns` selects the files to check out into the folder `tree`.
 *
 * The sidecar's script is stored in the deployment's spec, so it may come from a different Muster release
 * than this code.
 */
import { constants } from "node:fs";
import { open, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parentsOf } from "../../applying/needed-paths.ts";

export const exchangeFolder = "/dev/shm/gitops";
/** Size limit of the checked-out files. The fetched git repository has a separate limit of the same size. */
export const checkoutMiBMax = 256;
const fetchSecondsMax = 120;

/**
 * The sidecar's script, for any POSIX shell. Parameters are passed as variables, so none is evaluated as
 * code. Credentials are files in `$SECRETS`.
 *
 * Each commit is fetched into an empty repository, so a force push needs no special handling and disk usage
 * does not grow. A server without filter support sends the whole commit. If a server refuses to send
 * individual blobs, the fetch is retried without a filter.
 */
export const fetchScript = `umask 022
export GIT_DIR="$HOME/repository" GIT_TERMINAL_PROMPT=0 GIT_LFS_SKIP_SMUDGE=1 LC_ALL=C
export GIT_SSH_COMMAND='ssh -F none -o BatchMode=yes -o ConnectTimeout=10 -o IdentitiesOnly=yes -o StrictHostKeyChecking=yes -o HostKeyAlias=repository -o GlobalKnownHostsFile=none -o UserKnownHostsFile="$HOME/hosts" -i "$HOME/key"'
printf '%s\\n' "$HOST_KEYS" >"$HOME/hosts"
if [ -f "$SECRETS/key" ]; then (umask 077; { tr -d '\\r' <"$SECRETS/key"; echo; } >"$HOME/key"); fi
if [ -n "$CA" ]; then printf '%s\\n' "$CA" >"$HOME/ca"; export GIT_SSL_CAINFO="$HOME/ca"; fi
if [ -f "$SECRETS/token" ]; then
  git config --global "credential.$ORIGIN.helper" '!tell() { printf "username=%s\\npassword=" "$ACCOUNT"; cat "$SECRETS/token"; echo; }; tell'
fi
git config --global http.lowSpeedLimit 1; git config --global http.lowSpeedTime 20
download() {
  rm -rf "$GIT_DIR" "$EXCHANGE/tree" && mkdir "$EXCHANGE/tree" && git init -q --bare --template= $format &&
    mkdir "$GIT_DIR/info" && printf '%s\\n' "$patterns" >"$GIT_DIR/info/sparse-checkout" &&
    git config core.sparseCheckout true && git config -- remote.origin.url "$REPOSITORY" &&
    timeout ${fetchSecondsMax} git fetch -q --depth 1 --no-tags "$@" origin "$REF" &&
    timeout ${fetchSecondsMax} git --work-tree="$EXCHANGE/tree" checkout -q -f FETCH_HEAD
}
fetch() {
  heads=$(timeout 30 git ls-remote -- "$REPOSITORY" "$REF") || return
  if [ -z "$heads" ]; then echo "the repository has no $REF" >&2; return 1; fi
  head=\${heads%%[!0-9a-f]*} format=
  if [ "$head" = "\${have%% *}" ]; then printf '%s\\n' "$have"; return; fi
  if [ \${#head} = 64 ]; then format=--object-format=sha256; fi
  errors=$(download --filter=blob:none 2>&1) || case $errors in
    *"unadvertised object"*) errors=$(download 2>&1) ;;
    *) false ;;
  esac && git log -1 --format='%H %s' && rm -rf "$GIT_DIR" && return
  rm -rf "$GIT_DIR"; printf '%s\\n' "$errors" >&2; return 1
}
have= patterns=
mkdir -p "$EXCHANGE" && rm -f "$EXCHANGE/ask" && mkfifo "$EXCHANGE/ask" || exit
while read -r asked <&3; do
  before=$patterns patterns=$(cat "$EXCHANGE/patterns" 2>/dev/null || echo '/*')
  if [ "$patterns" != "$before" ]; then have=; fi
  if ! said=$(fetch 2>"$HOME/errors" </dev/null 3<&-); then
    have=
    rm -rf "$EXCHANGE/tree"
    said="! $(tail -n 5 "$HOME/errors")"
  else have=$said; fi
  printf '%s\\n' "$said" >"$EXCHANGE/next" && mv "$EXCHANGE/next" "$EXCHANGE/$asked"
done 3<>"$EXCHANGE/ask"
`;

export interface Checkout {
  readonly commit: string;
  readonly subject: string;
  /** The checked-out tree, which is valid until the next request. */
  readonly folder: string;
}

/**
 * Returns the sparse-checkout patterns for `paths`. Each parent of a path gets a pattern that matches a
 * symlink but not a directory, so the parent's other files are not checked out.
 */
function patternsOf(paths: readonly string[]): string {
  const escaped = paths.map((path) =>
    path === "." ? "*" : path.replace(/[\\*?[ ]/g, "\\$&").replace(/[\r\n]/g, "?"),
  );
  const parents = [...new Set(escaped.flatMap(parentsOf))].map((parent) => `/${parent}\n!/${parent}/\n`);
  return [...parents, ...escaped.map((path) => `/${path}\n`)].join("");
}

/**
 * Checks out `paths` from the current head of the branch. No path may be inside another. Rejects with git's
 * error.
 */
export async function checkOut(
  exchange: string,
  signal: AbortSignal,
  paths: readonly string[] = ["."],
): Promise<Checkout> {
  const requestId = crypto.randomUUID();
  // Opening the pipe fails until the sidecar has opened it for reading.
  const pipe = await retryFor(10, signal, () =>
    open(join(exchange, "ask"), constants.O_WRONLY | constants.O_NONBLOCK),
  );
  try {
    await writeFile(join(exchange, "patterns.next"), patternsOf(paths));
    await rename(join(exchange, "patterns.next"), join(exchange, "patterns"));
    await pipe.write(`${requestId}\n`);
  } finally {
    await pipe.close();
  }
  const response = await retryFor(4 * fetchSecondsMax + 40, signal, () =>
    readFile(join(exchange, requestId), "utf8"),
  );
  await rm(join(exchange, requestId));
  const [, commit, subject = ""] = /^([0-9a-f]{40,64}) (.*)/.exec(response) ?? [];
  if (commit !== undefined) return { commit, subject: subject.slice(0, 200), folder: join(exchange, "tree") };
  if (/No space left on device|unable to write file/.test(response))
    throw new Error(
      `the Git checkout exceeds the limit of ${checkoutMiBMax} MiB: set the add-on's path parameter to a smaller directory, and enable uploadpack.allowFilter on the git server`,
    );
  const why =
    response
      .slice(1)
      .trim()
      .replace(/\s*\n\s*/g, " ") || `git timed out (the limit for a fetch is ${fetchSecondsMax} s)`;
  // Remove the duration from the message, or the same failure would look new on every poll.
  throw new Error(`the repository cannot be fetched: ${why.replace(/ after \d+ ms/g, "")}`);
}

async function retryFor<T>(seconds: number, signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
  for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs;) {
    const result = await attempt().catch(() => undefined);
    if (result !== undefined) return result;
    await delay(50, undefined, { signal });
  }
  throw new Error(`the GitOps add-on's git container did not respond within ${seconds} s`);
}
