/**
 * Runs the Helm charts of NATS, PostgreSQL and Prometheus through upgrades, power losses and drains, in a lab of
 * four. Run as root: `bun bench/kubernetes-charts.ts FOLDER`. results/kubernetes-charts.md describes the folder.
 */
import { Fleet, registryHost } from "../test/e2e/fleet.ts";
import { checkWrites, startClients } from "./kubernetes-charts/clients.ts";
import { Cluster } from "./kubernetes-charts/cluster.ts";
import { drain, loseAllMachines, loseSingleMachines, untilReady } from "./kubernetes-charts/disruptions.ts";
import { untilReplicated } from "./kubernetes-charts/nats.ts";
import { checkDiscovery, checkSamples, runExporters } from "./kubernetes-charts/prometheus.ts";
import { install, prepare, upgradeImages, upgradeSettings } from "./kubernetes-charts/releases.ts";

const [folder] = process.argv.slice(2);
if (folder === undefined) throw new Error("usage: bun bench/kubernetes-charts.ts FOLDER");

const flags = ["--lossy-disks", `--registry-mirror=quay.io=${registryHost}`];
const cluster = new Cluster(await Fleet.up("charts", 4, { flags, productionTimers: false }));
let samples: ReadonlySet<string> = new Set();

async function step(name: string, action: () => Promise<void>): Promise<void> {
  console.log(name);
  const startMs = performance.now();
  await action();
  await untilReady(cluster);
  await checkWrites(cluster);
  await untilReplicated(cluster);
  await checkDiscovery(cluster);
  samples = await checkSamples(cluster, samples);
  console.log(`  passed in ${Math.round((performance.now() - startMs) / 1_000)} s`);
}

try {
  await prepare(cluster, folder);
  await step("install", async () => {
    // With three machines, PostgreSQL and Prometheus each share a machine with a NATS server.
    await cluster.muster("node", "cordon", "n4");
    await install(cluster, folder);
    await cluster.muster("node", "uncordon", "n4");
    await startClients(cluster);
    await cluster.api.kubectl("create namespace other");
    for (const namespace of ["default", "other"]) await runExporters(cluster, namespace, 1);
  });
  await step("upgrade of the settings", () => upgradeSettings(cluster, folder));
  await step("upgrade of the images", () => upgradeImages(cluster, folder));
  await step("power loss of single machines", () => loseSingleMachines(cluster));
  await step("drain", () => drain(cluster));
  await step("power loss of all machines", () => loseAllMachines(cluster));
} catch (error) {
  console.error(await cluster.muster("ps").catch(String));
  throw error;
} finally {
  await cluster.close();
  await cluster.fleet.down();
}
