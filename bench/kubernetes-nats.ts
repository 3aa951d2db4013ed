/**
 * Runs the rendered NATS chart, unchanged, in a lab of three, and then replaces its servers one by one.
 * Run as root: `bun bench/kubernetes-nats.ts FOLDER`.
 *
 * The server's image is built from the `nats-server` on PATH. The chart's toolbox gets busybox.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../src/model/assert.ts";
import { mustRun } from "../test/e2e/binary.ts";
import { pushExampleImages } from "../test/e2e/example-images.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { natsImage, untilClustered } from "../test/e2e/nats-cluster.ts";
import { labOf } from "../test/e2e/replicated-lab.ts";
import { KubernetesApi } from "../test/kubernetes-clients.ts";

const [folder] = process.argv.slice(2);
if (folder === undefined) throw new Error("usage: bun bench/kubernetes-nats.ts FOLDER");
const file = join(folder, "charts/nats-without-reloader.yaml");
const text = await Bun.file(file).text();
const imageOf = (name: string): string =>
  defined(new RegExp(`image: (${name}:\\S+)`).exec(text)?.[1], `the image ${name} in ${file}`);

console.log((await mustRun(["nats-server", "--version"])).trim());
const fleet = await Fleet.up("nats", 3);
const api = new KubernetesApi(labOf(fleet).socketOf("n1"));

async function report(step: string): Promise<void> {
  const leader = await untilClustered(api, "demo-nats", "demo-nats-headless");
  console.log(
    `after ${step}: each server has routes to both others, messages pass, and ${leader} leads JetStream`,
  );
  console.log(await api.kubectl("get pods -o wide"));
}

try {
  const entrypoint = join(fleet.directory, "entrypoint.sh");
  writeFileSync(entrypoint, '#!/bin/sh\nexec "$@"\n', { mode: 0o755 });
  await pushExampleImages(fleet, {
    [`library/${imageOf("nats")}`]: natsImage,
    [imageOf("natsio/nats-box")]: {
      files: { "entrypoint.sh": entrypoint },
      settings: ["env=XDG_CONFIG_HOME=/config"],
    },
  });
  await fleet.text("n1", "apply", "-f", file, "--wait", "--timeout=3m");
  await report("muster apply");
  await api.kubectl("rollout restart statefulset/demo-nats");
  await api.kubectl("rollout status statefulset/demo-nats --timeout=5m");
  await report("kubectl rollout restart");
} finally {
  await api.close();
  await fleet.down();
}
