/**
 * Measures how long many machines need to pull one layer from a slow registry, compared with one machine in
 * the same run. Run as root: `bun bench/peer-images.ts [--machines 10] [--mebibytes 128] [--megabits 20]`.
 */
import { parseArgs } from "node:util";
import { Fleet } from "../test/e2e/fleet.ts";
import { pushLargeImage, throttleRegistry } from "../test/e2e/slow-registry.ts";

const { values } = parseArgs({
  options: {
    machines: { type: "string", default: "10" },
    mebibytes: { type: "string", default: "128" },
    megabits: { type: "string", default: "20" },
  },
});
const mebibytes = Number(values.mebibytes);
const [timeRatioMax, bytesRatioMax] = [1.5, 1.2];

const fleet = await Fleet.up("bpeer", Number(values.machines), { productionTimers: true });

async function measure(
  machines: readonly string[],
  seed: number,
): Promise<{ seconds: number; sent: number }> {
  const image = await pushLargeImage(fleet, mebibytes, seed);
  const sentBytes = await throttleRegistry(fleet, Number(values.megabits));
  await fleet.untilAllAlive();
  const startedAt = performance.now();
  await Promise.all(machines.map((machine) => fleet.text(machine, "image", "pull", image)));
  const seconds = (performance.now() - startedAt) / 1_000;
  const sent = (await sentBytes()) / 1024 ** 2;
  console.log(
    `${machines.length} pulling: ${seconds.toFixed(1)} s; the registry sent ${sent.toFixed(1)} MiB`,
  );
  return { seconds, sent };
}

try {
  const one = await measure(["n1"], 1);
  const all = await measure(fleet.machines, 2);
  const [timeRatio, bytesRatio] = [all.seconds / one.seconds, all.sent / mebibytes];
  console.log(`time: ${timeRatio.toFixed(2)} times a single pull (target: at most ${timeRatioMax})`);
  console.log(`registry bytes: ${bytesRatio.toFixed(2)} times the layer (target: at most ${bytesRatioMax})`);
  if (!(timeRatio <= timeRatioMax && bytesRatio <= bytesRatioMax)) process.exitCode = 1;
} finally {
  await fleet.down();
}
