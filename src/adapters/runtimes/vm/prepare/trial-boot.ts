/** A trial boot, which shows whether a prepared guest works on this machine. */
import { readFileSync } from "node:fs";
import type { Acceleration } from "../acceleration.ts";
import type { GuestFiles } from "../guest-files.ts";
import { machineArguments } from "../host/qemu-command.ts";

const isArm = process.arch === "arm64";
export const qemuProgram: string = isArm ? "qemu-system-aarch64" : "qemu-system-x86_64";

const timeoutSeconds = { kvm: 10, emulated: 600 };

/** Returns the milliseconds until the guest's `init` is ready. Rejects with the reason if the boot fails. */
export async function trialBoot(guest: GuestFiles, acceleration: Acceleration): Promise<number> {
  const seconds = timeoutSeconds[acceleration];
  const startedAt = performance.now();
  // `timeout` ends a hung QEMU even if this process dies first.
  const limit = ["timeout", "--foreground", "--kill-after=2", String(seconds)];
  await using child = Bun.spawn([...limit, qemuProgram, ...qemuArguments(guest, acceleration)], {
    stdio: ["pipe", "pipe", "pipe"],
  });
  const errors = child.stderr.text();
  let output = "";
  for await (const chunk of child.stdout) {
    output = (output + Buffer.from(chunk).toString()).slice(-100);
    if (output.includes("ready")) return Math.round(performance.now() - startedAt);
  }
  if (performance.now() - startedAt >= seconds * 1_000)
    throw new Error(`the guest was not ready after ${seconds} s`);
  throw new Error((await errors).trim() || "the guest's kernel stopped during the boot");
}

function qemuArguments({ kernel, initrd }: GuestFiles, acceleration: Acceleration): readonly string[] {
  const isKvm = acceleration === "kvm";
  const megahertz = Number(/^cpu MHz\s*: (\d+)/m.exec(readFileSync("/proc/cpuinfo", "utf8"))?.[1] ?? 2_000);
  const clock = isKvm ? "" : ` tsc_early_khz=${megahertz * 1_000}`;
  return [
    machineArguments({ isArm, type: "microvm", acceleration, cpus: 1, memoryMebibytes: 256 }),
    ["-kernel", kernel, "-initrd", initrd, "-append", `quiet panic=-1${isArm ? "" : ` reboot=t${clock}`}`],
    ["-global", "virtio-mmio.force-legacy=false", "-device", "virtio-serial-device"],
    ["-chardev", "stdio,id=control", "-device", "virtserialport,chardev=control,name=control"],
  ].flat();
}
