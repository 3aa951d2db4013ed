/** Builds the images of Debian's Tryton and PostgreSQL, and pushes them under the names in the Compose file. */
import { join } from "node:path";
import { mustRun } from "../binary.ts";
import type { Fleet } from "../fleet.ts";
import { installDebianBuilder } from "../mediawiki/builder.ts";

const stages = { "example/postgres:15": "db", "example/tryton:6.0": "app" };
export const trytonImages = Object.keys(stages);

export async function pushTrytonImages(fleet: Fleet): Promise<void> {
  const [bin, layout] = [join(fleet.directory, "bin"), join(fleet.directory, "tryton")];
  await installDebianBuilder(bin);
  const buildah = (...words: readonly string[]) => mustRun([join(bin, "buildah"), ...words]);
  for (const [reference, stage] of Object.entries(stages)) {
    const [name = "", tag = ""] = reference.split(":");
    await buildah("build", "--layers", `--target=${stage}`, `--tag=${reference}`, import.meta.dir);
    await buildah("push", reference, `oci:${layout}:${tag}`);
    await fleet.push(layout, tag, name);
  }
}
