/** The image of all services in the comparison with Docker Compose. */
import type { Image } from "../example-images.ts";

const scripts = {
  // The main process. Serves its arguments on port 80, and exits with 1 at SIGUSR1.
  app: `trap 'exit 0' TERM; trap 'exit 1' USR1
mkdir -p /www; echo "app $*" >/www/index.html; httpd -p 80 -h /www
while :; do sleep 3600 & wait $! || :; done`,
  // Appends a line to a file in a directory.
  save: `mkdir -p "$1"; echo "$2" >>"$1/saved"`,
  fetch: `exec wget -qO- "http://$1/"`,
  variables: `echo "$MODE $EXTRA"`,
  // Prints KEY=VALUE lines with the view from inside the container. The arguments are the names to resolve.
  observe: String.raw`started=$(cut -d' ' -f22 /proc/1/stat)
if [ ! -e /observed ]; then echo container=new
elif [ "$(cat /observed)" = "$started" ]; then echo container=kept
else echo container=restarted; fi
echo "$started" >/observed
echo "image=$(version)"
echo "command=$(tr '\0' ' ' </proc/1/cmdline)"
tr '\0' '\n' </proc/1/environ | grep -vE '^(HOME|HOSTNAME|PATH|MUSTER_[A-Z_]*)=' | sed 's/^/$/'
for file in $(find /conf /data /run/secrets -type f 2>/dev/null); do echo "$file=$(xargs <"$file")"; done
for name; do { page=$(timeout 5 fetch "$name" 2>/dev/null) && echo "http://$name=$page"; } & done; wait`,
};

function imageOf(version: string, ...settings: readonly string[]): Image {
  return { scripts: { ...scripts, version: `echo ${version}` }, settings: ["cmd=app", ...settings] };
}

export const images: Readonly<Record<string, Image>> = {
  "library/app:1": imageOf("1"),
  "library/app:2": imageOf("2"),
  "library/app:volume": imageOf("volume", "volume=/data"),
};
