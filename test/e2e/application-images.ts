/**
 * The images of a small application, under the names in its Compose file: a real Redis, and a shop that
 * accepts orders over HTTP and processes them in sequence. They are built from busybox and Debian's Redis
 * with its libraries.
 */
import { copyFile, mkdir, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { buildBusyboxImage } from "../integration/registry.ts";
import { mustRun } from "./binary.ts";
import type { Fleet } from "./fleet.ts";

/** This binary runs the server when it is invoked as redis-server. */
const redisServer = "redis-check-rdb";
const redisClient = "redis-cli";

export const applicationPrograms: readonly string[] = [redisServer, redisClient];

/** `QUEUE` is the host that stores the orders. */
const shop = {
  "www/index.html": "a shop\n",
  "www/cgi-bin/orders": `#!/bin/sh
printf 'Content-Type: text/plain\\n\\n'
if [ "$REQUEST_METHOD" = POST ]; then
  redis-cli -h "$QUEUE" lpush waiting "$(head -c "$CONTENT_LENGTH")"
else
  redis-cli -h "$QUEUE" lrange delivered 0 -1
fi
`,
  "bin/work": `#!/bin/sh
trap 'exit 0' TERM
while :; do
  redis-cli -h "$QUEUE" brpoplpush waiting delivered 1 || sleep 0.2
done
`,
};

/** Pushes both images. The registry must mirror docker.io for their names to resolve. */
export async function pushApplicationImages(fleet: Fleet): Promise<void> {
  const directory = join(fleet.directory, "application");
  const [layout, files] = [join(directory, "images"), join(directory, "files")];
  await mkdir(files, { recursive: true });
  await buildBusyboxImage(directory, layout, "base");
  await copyPrograms(files);
  await mkdir(join(files, "data"));
  await mkdir(join(files, "www/cgi-bin"), { recursive: true });
  for (const [path, text] of Object.entries(shop)) await writeFile(join(files, path), text, { mode: 0o755 });
  await mustRun(["umoci", "insert", "--image", `${layout}:base`, files, "/"]);
  const make = async (name: string, tag: string, ...settings: readonly string[]): Promise<void> => {
    const flags = ["env=PATH=/bin", ...settings].map((setting) => `--config.${setting}`);
    await mustRun(["umoci", "config", "--image", `${layout}:base`, "--tag", tag, ...flags]);
    await fleet.push(layout, tag, name);
  };
  await make("library/redis", "7", "cmd=redis-server", "workingdir=/data", "volume=/data");
  await make("example/shop", "1", ...["httpd", "-f", "-p", "80", "-h", "/www"].map((word) => `cmd=${word}`));
  await rm(directory, { recursive: true });
}

/** Copies Redis, and each library to the path where the loader expects it. */
async function copyPrograms(files: string): Promise<void> {
  await mkdir(join(files, "bin"));
  const paths = applicationPrograms.map((name) => Bun.which(name) ?? name);
  for (const path of paths) await copyFile(path, join(files, "bin", path.split("/").at(-1) ?? ""));
  await symlink(redisServer, join(files, "bin/redis-server"));
  const listed = await mustRun(["ldd", ...paths]);
  const libraries = new Set(listed.match(/\/\S+\.so\S*/g));
  for (const library of libraries) {
    await mkdir(join(files, dirname(library)), { recursive: true });
    await copyFile(await realpath(library), join(files, library));
  }
}
