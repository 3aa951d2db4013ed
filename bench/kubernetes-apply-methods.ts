/**
 * Checks that `muster apply`, `kubectl apply` in reverse order and server-side apply give equal specs, and that
 * a second apply replaces no replica: `bun bench/kubernetes-apply-methods.ts FOLDER [CHART...]`.
 *
 * FOLDER/charts holds one YAML file for each rendered chart.
 */
import { readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { errorMessage } from "../src/model/error-message.ts";
import { compareApplyMethods } from "../test/kubernetes/apply-methods.ts";

const [folder, ...chosen] = process.argv.slice(2);
if (folder === undefined) throw new Error("usage: bun bench/kubernetes-apply-methods.ts FOLDER [CHART...]");

const all = readdirSync(join(folder, "charts"))
  .filter((file) => file.endsWith(".yaml"))
  .map((file) => basename(file, ".yaml"));

for (const chart of chosen.length > 0 ? chosen : all.toSorted()) {
  try {
    const text = await Bun.file(join(folder, "charts", `${chart}.yaml`)).text();
    const { deployments, replicas, differences } = await compareApplyMethods(text);
    console.log(
      `${chart}: ${deployments} deployments, ${replicas} replicas, ${differences.length} differences`,
    );
    for (const difference of differences) console.log(`  ${difference}`);
    if (differences.length > 0) process.exitCode = 1;
  } catch (error) {
    console.log(`${chart}: ${errorMessage(error)}`);
    process.exitCode = 1;
  }
}
