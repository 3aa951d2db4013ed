/** The virtual machine of a Linux guest, sized for the installed QEMU. */
import { statSync } from "node:fs";
import { availableParallelism } from "node:os";
import { runProgram } from "../../../../linux/run-program.ts";
import type { Acceleration } from "../../../../model/runtimes/vm.ts";
import { qemuProgram, type QemuMachine } from "../host/qemu-command.ts";
import { guestSize } from "./devices.ts";

const isArm = process.arch === "arm64";
/**
 * Some stable releases of QEMU, such as 10.0.13, give every virtio queue 1,024 entries. The guest's kernel
 * allocates a page for each entry of each serial port, and a small guest would run out of memory in its boot.
 */
const longQueuesMebibytes = 128;
const queryTimeoutMs = 60_000;

/** The result for the QEMU with this modification time. */
let known: { readonly mtimeMs: number; readonly hasLongQueues: boolean } | undefined;

export async function linuxMachine(
  spec: Parameters<typeof guestSize>[0],
  acceleration: Acceleration,
): Promise<QemuMachine> {
  const { cpus, memoryMebibytes } = guestSize(spec, { cpus: availableParallelism(), acceleration });
  const extra = (await hasLongQueues()) ? longQueuesMebibytes : 0;
  return { isArm, type: "microvm", acceleration, cpus, memoryMebibytes: memoryMebibytes + extra };
}

/** Asks a paused QEMU for the length of a serial port's queue. Without an answer, the queue counts as long. */
async function hasLongQueues(): Promise<boolean> {
  const { mtimeMs } = statSync(Bun.which(qemuProgram) ?? qemuProgram);
  if (known?.mtimeMs === mtimeMs) return known.hasLongQueues;
  const commands = [
    { execute: "qmp_capabilities" },
    {
      execute: "x-query-virtio-queue-status",
      arguments: { path: "/machine/peripheral/serial/virtio-backend", queue: 0 },
    },
    { execute: "quit" },
  ];
  const { stdout } = await runProgram(
    [
      ...[qemuProgram, "-M", isArm ? "virt" : "microvm,pcie=on", "-S", "-nodefaults", "-no-user-config"],
      ...["-display", "none", "-device", "virtio-serial-pci,id=serial", "-qmp", "stdio"],
    ],
    { input: commands.map((command) => `${JSON.stringify(command)}\n`).join(""), timeoutMs: queryTimeoutMs },
  );
  const entries = /"vring-num": (\d+)/.exec(stdout)?.[1];
  if (entries === undefined) return true;
  known = { mtimeMs, hasLongQueues: Number(entries) > 128 };
  return known.hasLongQueues;
}
