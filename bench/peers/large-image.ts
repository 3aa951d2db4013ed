/** The large image of the comparison, and the registry that serves it on a cluster's switch. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { command } from "../../src/lab/command.ts";
import { switchAddress4 } from "../../src/lab/switch.ts";
import { buildBusyboxImage } from "../../test/integration/registry.ts";
import type { Cluster } from "./cluster.ts";

export const registry = `${switchAddress4}:5000`;
export const largeImage = `${registry}/application:1`;

/** bench/peers.sh extracts Debian's packages here, into one directory for each layer. */
const layersDirectory = join(import.meta.dir, "../../.tools/peers-image");

/** Builds the image in a new directory, and returns its size. BusyBox is the lowest layer. */
export async function buildLargeImage(directory: string): Promise<string> {
  if (!existsSync(layersDirectory)) throw new Error(`${layersDirectory} is missing; run bench/peers.sh`);
  const layout = join(directory, "image");
  mkdirSync(directory);
  await buildBusyboxImage(directory, layout, "1");
  for (const layer of readdirSync(layersDirectory).toSorted())
    await command(["umoci", "insert", "--image", `${layout}:1`, join(layersDirectory, layer), "/"]);
  const manifest = await command(["skopeo", "inspect", "--raw", `oci:${layout}:1`]);
  const { layers }: { layers: { size: number }[] } = JSON.parse(manifest);
  const megabytes = layers.reduce((sum, { size }) => sum + size, 0) / 1e6;
  const files = (await command(["find", layersDirectory, "-type", "f", "-printf", "."])).length;
  return `${megabytes.toFixed(0)} MB in ${layers.length} compressed layers, with ${files} files`;
}

/** Starts a registry with the image from `directory`. All clusters share the registry's storage. */
export async function serveLargeImage(cluster: Cluster, directory: string): Promise<void> {
  const config = join(directory, "registry.yml");
  const storage = { filesystem: { rootdirectory: join(directory, "registry") } };
  writeFileSync(config, JSON.stringify({ version: 0.1, storage, http: { addr: registry } }));
  cluster.startOnSwitch(["docker-registry", "serve", config]);
  const copy = ["skopeo", "--insecure-policy", "copy", "--dest-tls-verify=false"];
  await cluster.until("the registry has the image", () =>
    cluster.runOnSwitch([...copy, `oci:${join(directory, "image")}:1`, `docker://${largeImage}`]),
  );
}

/** Limits the registry's traffic to 100 Mbit/s. Frames between machines bypass the bridge's own queue. */
export async function limitRegistry(cluster: Cluster): Promise<void> {
  const limit = ["tbf", "rate", "100mbit", "burst", "256kb", "latency", "200ms"];
  await cluster.runOnSwitch(["tc", "qdisc", "replace", "dev", "br0", "root", ...limit]);
}
