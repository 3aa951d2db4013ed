/**
 * Measures the runtimes in a lab of one: a VM's boot and warm clone against a boot without Muster, the start of
 * a replica on each runtime, and the cost to an agent that uses only runc. Exits with 1 if a ratio misses its
 * target. Needs `node` and an idle x86-64 machine, because the CPU time is that of the whole machine.
 *
 * Run as root: `bun bench/runtimes.ts [--parts vm,start,agent] [--rounds 7] [--baseline EXECUTABLE]`. The
 * part `agent` compares with the baseline, which defaults to the last commit without these runtimes.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { startDaemon } from "../test/e2e/daemons.ts";
import { pushExampleImages } from "../test/e2e/example-images.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { buildUnikernel } from "../test/unikernel.ts";
import { vmGuest } from "../test/vm-guest.ts";
import { buildComponent } from "../test/wasm/programs.ts";
import { median } from "./node/measure.ts";
import { nodeServerCommand, pushNodeImage } from "./node/node-image.ts";
import { formatMedian, printRatio } from "./node/report.ts";
import { measureAgent } from "./runtimes/agent-cost.ts";
import { preparePlainBoot } from "./runtimes/plain-boot.ts";
import { deploy, timed, type ReplicaSample, type Sample } from "./runtimes/replica-start.ts";

const { values } = parseArgs({
  options: {
    parts: { type: "string", default: "vm,start,agent" },
    rounds: { type: "string", default: "7" },
    baseline: { type: "string" },
  },
});
const rounds = Number(values.rounds);
const parts: Readonly<Record<string, () => Promise<void>>> = {
  vm: () => inLab(measureVm),
  start: () => inLab(measureStarts),
  agent: () => measureAgent(values.baseline),
};
const chosen = values.parts.split(",").map((name) => {
  const part = parts[name];
  if (part === undefined) throw new Error(`--parts takes ${Object.keys(parts).join(", ")}, not ${name}`);
  return part;
});
for (const part of chosen) await part();

async function inLab(work: (fleet: Fleet) => Promise<void>): Promise<void> {
  const fleet = await Fleet.up("bruntimes", 1, {
    productionTimers: true,
    flags: ["--vm-dir", await vmGuest()],
  });
  await work(fleet).finally(() => fleet.down());
}

async function measureVm(fleet: Fleet): Promise<void> {
  const { image, files } = await pushNodeImage(fleet);
  const plainBoot = await preparePlainBoot(join(fleet.directory, "plain"), files, nodeServerCommand);
  // With the guest's own memory, this limit gives about the 256 MiB of the baseline.
  const server = {
    image,
    command: nodeServerCommand,
    runtime: "vm",
    ports: [80],
    resources: { memory: "136Mi" },
  };
  // The probe's request precedes the snapshot, so Node has compiled its HTTP code by then.
  const probes = { readiness: { http: "80/", timeout: "5s" } };
  const starts = {
    boot: await deploy(fleet, { ...server, name: "boot" }, 0),
    clone: await deploy(fleet, { ...server, name: "clone", warm: true, probes }, 1),
    unprobed: await deploy(fleet, { ...server, name: "unprobed", warm: true }, 1),
  };
  const plain: Sample[] = [];
  const samples: Record<keyof typeof starts, ReplicaSample[]> = { boot: [], clone: [], unprobed: [] };
  for (let round = 0; round < rounds; round += 1) {
    plain.push(await timed(plainBoot));
    for (const name of ["boot", "clone", "unprobed"] as const) samples[name].push(await starts[name]());
  }
  const acceleration = (await fleet.inspect("n1", "clone")).replicas[0]?.containers[0]?.acceleration;
  console.log(
    `first response of a Node server; the baseline is emulated, and Muster's VMs are ${acceleration}`,
  );
  print("boot without Muster", plain);
  const toBaseline = (name: keyof typeof starts, field: "cpuMs" | "ownCpuMs"): number =>
    medianOf(samples[name], field) / medianOf(plain, "cpuMs");
  for (const name of ["boot", "clone", "unprobed"] as const) {
    print(name, samples[name]);
    console.log(
      `    CPU to baseline: machine ${toBaseline(name, "cpuMs").toFixed(3)}, VM alone ${toBaseline(name, "ownCpuMs").toFixed(3)}`,
    );
  }
  printRatio("CPU, boot to baseline", toBaseline("boot", "cpuMs"), "at most", 1.5);
  printRatio("CPU, clone alone to baseline", toBaseline("clone", "ownCpuMs"), "at most", 0.1);
  const [booted, cloned] = [medianOf(samples.boot, "rssMiB"), medianOf(samples.clone, "anonymousMiB")];
  console.log(
    `  RSS of a booted VM: ${booted.toFixed(0)} MiB; anonymous memory of a clone: ${cloned.toFixed(0)} MiB`,
  );
  printRatio("memory, clone to boot", cloned / booted, "at most", 0.25);
}

async function measureStarts(fleet: Fleet): Promise<void> {
  await startDaemon(fleet, "n1", "docker");
  const kernel = await buildUnikernel(fleet.directory);
  await pushExampleImages(fleet, { "library/kernel:1": { trees: [kernel], settings: [] } });
  const component = join(fleet.directory, "server.wasm");
  await Bun.write(component, await buildComponent("server"));
  await fleet.text("n1", "image", "load", component, "--name", "server:1");
  const httpd = {
    ...{ image: fleet.image, command: ["httpd", "-f", "-p", "80", "-h", "/www"], ports: [80] },
    files: [{ path: "/www/index.html", content: "hello" }],
  };
  const manifests = [
    ...["runc", "crun", "runsc", "containerd", "docker", "vm"].map((name) => ({
      ...httpd,
      name,
      runtime: name,
    })),
    { ...httpd, name: "warm", runtime: "vm", warm: true },
    { name: "wasm", runtime: "wasm", image: "server:1", ports: [80] },
    {
      name: "unikernel",
      runtime: "vm",
      image: "kernel:1",
      vm: { boot: join(kernel, "kernel") },
      command: ["whello\n"],
    },
  ];
  console.log("first response of busybox httpd or a small component, and first log line of a test kernel");
  let runcMs: number | undefined;
  for (const manifest of manifests) {
    const start = await deploy(fleet, manifest, "warm" in manifest ? 1 : 0);
    const samples: Sample[] = [];
    for (let round = 0; round < rounds; round += 1) samples.push(await start());
    const wallMs = medianOf(samples, "wallMs");
    runcMs ??= wallMs;
    print(`${manifest.name}, ${(wallMs / runcMs).toFixed(1)} times runc`, samples);
    await fleet.reset();
  }
}

function medianOf<Field extends string>(
  samples: readonly Readonly<Record<NoInfer<Field>, number>>[],
  field: Field,
): number {
  return median(samples.map((sample) => sample[field]));
}

function print(name: string, samples: readonly Sample[]): void {
  const [wall, cpu] = [samples.map(({ wallMs }) => wallMs), samples.map(({ cpuMs }) => cpuMs)];
  console.log(`  ${name}: ${formatMedian(wall, "ms")}, CPU ${formatMedian(cpu, "ms")}`);
}
