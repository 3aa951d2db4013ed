/**
 * A comparison of Muster's patches with kube-apiserver's, over systematic changes to rendered charts.
 *
 *   bun bench/kubernetes-patches.ts FOLDER
 */
import { readFileSync } from "node:fs";
import { resourceOf } from "../src/kubernetes/resources.ts";
import { compareUpgrades } from "../test/kubernetes/patch-comparison.ts";
import { startReferenceServer } from "../test/kubernetes/reference-server.ts";
import { parseManifests, systematicUpgrades } from "../test/kubernetes/upgrades.ts";

const [folder] = process.argv.slice(2);
if (folder === undefined) {
  console.error("usage: bun bench/kubernetes-patches.ts FOLDER");
  process.exit(2);
}

const files = [...new Bun.Glob("**/*.{yaml,yml}").scanSync({ cwd: folder, absolute: true })].toSorted();
const objects = files
  .flatMap((file) => parseManifests(readFileSync(file, "utf8")))
  .filter(({ apiVersion, kind }) => kind !== undefined && resourceOf(kind)?.apiVersion === apiVersion);
const upgrades = systematicUpgrades(objects);
await using server = await startReferenceServer();
const counts: Record<string, Record<string, number>> = {};
for (const { way, step, label, outcome, detail } of await compareUpgrades(server, upgrades, "chart")) {
  if (step === "install" && outcome === "equal") continue;
  const row = (counts[way] ??= {});
  row[outcome] = (row[outcome] ?? 0) + 1;
  if (outcome !== "equal" && outcome !== "both refuse")
    console.log(`${outcome}: ${way}, ${step}, ${label}: ${detail.replaceAll("\n", " ").slice(0, 300)}`);
}
console.log(
  `${files.length} files, ${objects.length} objects, ${upgrades.length} changes; upgrades and rollbacks:`,
);
console.table(counts);
