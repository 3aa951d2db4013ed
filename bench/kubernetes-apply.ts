/**
 * Measures one `muster apply` of 30 to 300 Kubernetes objects. Run as root: `bun bench/kubernetes-apply.ts
 * [--binary dist/muster] [--machines 3] [--rounds 3]`.
 *
 * Each apply gets a new lab. The objects are Deployments without replicas, each with a Service and a ConfigMap.
 * Fails if an object costs over 1.5 times as much time or memory among 300 as among 30.
 */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { deployment, fileOf, object, service } from "../src/applying/testing/kubernetes-files.ts";
import { Lab } from "../src/lab/lab.ts";
import { median } from "./node/measure.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "..", "dist", "muster") },
    machines: { type: "string", default: "3" },
    rounds: { type: "string", default: "3" },
  },
});
const binary = resolve(values.binary);
const place = { name: "kubeapply", directory: join(tmpdir(), "muster-kubeapply") };

function manifests(count: number): string {
  const objects = Array.from({ length: count / 3 }, (_, at) => `app${at}`).flatMap((name) => [
    // The policy keeps registry requests out of the measurement.
    deployment(name, `envFrom: [{configMapRef: {name: ${name}}}]\n          imagePullPolicy: Never`, 0),
    service(name, name),
    object("ConfigMap", name, `data: {NAME: ${name}}`),
  ]);
  return fileOf(...objects);
}

interface Cost {
  readonly ms: number;
  readonly peakMiB: number;
}

async function timedApply(socket: string, text: string): Promise<Cost> {
  const beganMs = performance.now();
  const child = Bun.spawn([binary, "apply", "--socket", socket, "-f", "-"], {
    stdin: new Blob([text]),
    stdout: "ignore",
    stderr: "pipe",
  });
  const [errors, code] = await Promise.all([child.stderr.text(), child.exited]);
  if (code !== 0) throw new Error(`the apply failed: ${errors}`);
  return { ms: performance.now() - beganMs, peakMiB: (child.resourceUsage()?.maxRSS ?? 0) / 1024 ** 2 };
}

async function measure(count: number): Promise<Cost & { readonly unchangedMs: number }> {
  try {
    const lab = await Lab.up(place, {
      machines: Number(values.machines),
      binary: [binary],
      plainHttpRegistries: [],
    });
    const first = await timedApply(lab.socketOf("n1"), manifests(count));
    return { ...first, unchangedMs: (await timedApply(lab.socketOf("n1"), manifests(count))).ms };
  } finally {
    await Lab.down(place);
    await rm(place.directory, { recursive: true, force: true });
  }
}

const figures = ["ms", "unchangedMs", "peakMiB"] as const;
const perObject: (readonly number[])[] = [];
for (const count of [30, 99, 300]) {
  const rounds: Awaited<ReturnType<typeof measure>>[] = [];
  while (rounds.length < Number(values.rounds)) rounds.push(await measure(count));
  const medians = figures.map((figure) => Math.round(median(rounds.map((round) => round[figure]))));
  console.log(
    `${count} objects: ${medians[0]} ms, again without changes ${medians[1]} ms, peak RSS of the command ${medians[2]} MiB`,
  );
  perObject.push(medians.map((value) => value / count));
}
const ratios = figures.map((_, at) => (perObject.at(-1)?.[at] ?? 0) / (perObject[0]?.[at] ?? 0));
console.log(
  `cost per object among 300, relative to 30: ${ratios.map((ratio) => ratio.toFixed(2)).join(", ")}`,
);
if (ratios.some((ratio) => ratio > 1.5)) process.exitCode = 1;
