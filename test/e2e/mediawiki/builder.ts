/**
 * A buildah that builds the example's unchanged Dockerfile. A minimal Debian stands in for `debian:12-slim`.
 * The layers are cached outside the clone, so only the first run downloads Debian's packages.
 */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { mustRun, run } from "../binary.ts";
import { installBuildah } from "../buildah.ts";
import { cacheDirectory } from "../cache.ts";
import { bootstrapDebian } from "../debian-root.ts";

const base = "docker.io/library/debian:12-slim";

/** Writes the program `buildah` into `bin`, and gives it the base image. */
export async function installDebianBuilder(bin: string): Promise<void> {
  installBuildah(bin, join(cacheDirectory, "buildah"), { driver: "overlay", hasNetwork: true });
  const buildah = join(bin, "buildah");
  if ((await run([buildah, "inspect", "--type=image", base])).code === 0) return;
  const context = join(bin, "base");
  await mkdir(context);
  await bootstrapDebian(join(context, "root"), ["apt"]);
  // As in the public image, installing a package starts no service and syncs no file.
  await writeFile(join(context, "root/usr/sbin/policy-rc.d"), "#!/bin/sh\nexit 101\n", { mode: 0o755 });
  await writeFile(join(context, "Dockerfile"), "FROM scratch\nCOPY root /\n");
  await mustRun([buildah, "build", `--tag=${base}`, context]);
  await rm(context, { recursive: true });
}
