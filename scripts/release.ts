/**
 * Builds everything to publish into dist/release, or with `--for-tests` into dist/test-release. The binaries and
 * packages also stay in dist/ under their usual names. docs/reference/downloads.md describes the files.
 */
import { chmod, link, mkdir, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { version } from "../package.json";
import { releaseFileName, type Downloads, type ReleaseFile } from "../src/cli/machine/nodes/add/release.ts";
import { errorMessage } from "../src/model/error-message.ts";
import { binaryName } from "./binary-name.ts";
import { buildPackages, requirePackagingTools, writeChecksums } from "./build-packages.ts";
import { releaseUrl, testRelease } from "./release-address.ts";
import { fillTemplate } from "./release-templates.ts";

const dist = join(import.meta.dir, "../dist");
/** Each binary has the checksums of the earlier ones, so no two binaries can download each other. */
const linuxTargets = ["arm64", "x64"];
const targets = [...linuxTargets, "darwin-arm64"];

const { values } = parseArgs({ options: { "for-tests": { type: "boolean", default: false } } });
const { directory, url } = values["for-tests"]
  ? testRelease
  : { directory: join(dist, "release"), url: releaseUrlOrExit() };
requirePackagingTools();

// A failed build must leave no folder that looks complete.
const partial = `${directory}.partial`;
for (const path of [directory, partial]) await rm(path, { recursive: true, force: true });
await mkdir(partial, { recursive: true });

const files: Record<string, ReleaseFile> = {};
// Users install what the tests leave in dist/, so those binaries get no address.
const downloads = values["for-tests"] ? { files } : { url, files };
for (const target of targets) files[target] = await buildBinary(target, downloads);
// GitHub renames an uploaded file that has a tilde in its name.
for (const name of await buildPackages(linuxTargets))
  await link(join(dist, name), join(partial, name.replace("~", "-")));
for (const name of ["install.sh", "muster.rb"] as const)
  await Bun.write(join(partial, name), await fillTemplate(name, { url, files }));
await chmod(join(partial, "install.sh"), 0o755);
await writeChecksums(partial, (await readdir(partial)).toSorted());
await rename(partial, directory);
console.log(`${directory}: Muster ${version}, to be published at ${url}`);

function releaseUrlOrExit(): string {
  try {
    return releaseUrl(process.env);
  } catch (error) {
    console.error(`error: ${errorMessage(error)}`);
    return process.exit(1);
  }
}

async function buildBinary(target: string, downloads: Downloads): Promise<ReleaseFile> {
  const flags = [`--target=${target}`, `--downloads=${JSON.stringify(downloads)}`];
  const build = Bun.spawn([process.execPath, join(import.meta.dir, "build.ts"), ...flags], {
    stdout: "inherit",
  });
  if ((await build.exited) !== 0) process.exit(1);
  // A later build replaces the file in dist/ by a rename, which leaves this link as it is.
  const path = join(partial, releaseFileName(target));
  await link(join(dist, binaryName(target)), path);
  const bytes = await Bun.file(path).bytes();
  return { digest: Bun.CryptoHasher.hash("sha256", bytes, "hex"), size: bytes.length };
}
