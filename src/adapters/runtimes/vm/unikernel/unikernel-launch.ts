/** The QEMU launch for a unikernel: a file of the image is the kernel, and the serial port is the log. */
import { chmod } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import type { Unikernel } from "../../../../model/deployment/spec.ts";
import { memoryLimitOf } from "../../../../model/runtimes/vm.ts";
import { followInside } from "../../monitored/bundle/resolve-in-root.ts";
import type { NewContainer } from "../../monitored/container-kind.ts";
import { badCommand, badSpec } from "../../monitored/runtime-failure.ts";
import type { KernelMounts } from "../../oci/mounts/kernel-mounts.ts";
import { mountOverlay } from "../../oci/mounts/overlay.ts";
import { acceleration } from "../acceleration.ts";
import type { PlanContext } from "../guest/boot-plan.ts";
import { logChardev, networkArguments } from "../host/qemu-command.ts";
import { sandboxFile, type QemuLaunch } from "../host/sandbox-config.ts";
import type { GuestLink } from "../host/tap.ts";
import { commandLine } from "./command-line.ts";

/** The I/O ports at which kernels expect isa-debug-exit: QEMU's default, and the port of most test kernels. */
const exitPorts = ["0x501", "0xf4"];
const readableByOthers = 0o004;

export async function unikernelLaunch(
  container: NewContainer,
  { boot, machine: type = "microvm" }: Unikernel,
  links: readonly GuestLink[],
  { bundles, guestDirectory }: PlanContext,
): Promise<QemuLaunch> {
  const { id, spec } = container;
  const isArm = process.arch === "arm64";
  if (isArm && type === "pc") throw badSpec(id, "vm.machine: pc needs an x86-64 machine");
  const line = commandLine(spec, links[0]);
  if (!line.ok) throw badCommand(id, line.error);
  const memoryBytes = memoryLimitOf(spec, spec.memoryBytes);
  const cpus = Math.max(1, Math.min(availableParallelism(), Math.ceil(spec.cpuMillis / 1_000)));
  return {
    machine: {
      isArm,
      type,
      acceleration: await acceleration(guestDirectory),
      cpus,
      memoryMebibytes: Math.ceil(memoryBytes / 2 ** 20),
    },
    args: [
      ["-kernel", sandboxFile("kernel"), "-append", line.value],
      ["-chardev", logChardev("log", "stdout"), "-serial", "chardev:log"],
      networkArguments(links, type === "pc" ? "virtio-net-pci,romfile=" : "virtio-net-device"),
      isArm ? [] : exitPorts.flatMap((port) => ["-device", `isa-debug-exit,iobase=${port},iosize=4`]),
    ].flat(),
    files: { kernel: { source: await kernelFile(container, boot, bundles.machine.mounts) } },
    cpuMillis: spec.cpuMillis,
  };
}

/** Mounts the image, and returns the kernel's path on the host. */
async function kernelFile(
  { id, spec, paths }: NewContainer,
  boot: string,
  mounts: KernelMounts,
): Promise<string> {
  mountOverlay(mounts, paths.merged, { layers: spec.layers, upper: paths.upper, work: paths.work });
  const found = followInside(paths.merged, boot);
  if (found?.stat.isFile() !== true)
    throw badCommand(id, `the image has no file ${boot}; set vm.boot to the kernel's path in the image`);
  if (found.stat.size > memoryLimitOf(spec, spec.memoryBytes))
    throw badCommand(id, `the kernel ${boot} is larger than the VM's memory; raise the memory limit`);
  const path = join(paths.merged, found.path);
  if ((found.stat.mode & readableByOthers) === 0) await chmod(path, 0o444);
  return path;
}
