/** The parts of QEMU's command line that every guest shares: the machine, its network and its output. */
import { readFileSync } from "node:fs";
import type { Acceleration } from "../../../../model/runtimes/vm.ts";
import type { GuestLink } from "./tap.ts";

export const qemuProgram: string = process.arch === "arm64" ? "qemu-system-aarch64" : "qemu-system-x86_64";

export interface QemuMachine {
  readonly isArm: boolean;
  /** Ignored on arm64, which always uses `virt`. */
  readonly type: "microvm" | "pc";
  readonly acceleration: Acceleration;
  readonly cpus: number;
  readonly memoryMebibytes: number;
  /** The size of the emulator's cache of translated code, which QEMU empties when it is full. */
  readonly codeCacheMebibytes?: number;
  /** The memory's QOM type and options. Defaults to private memory. */
  readonly memoryBackend?: string | undefined;
}

/** Formats a QEMU option list. A comma in a value is doubled, so that it cannot begin another option. */
export function optionList(head: string, options: Readonly<Record<string, string | number>>): string {
  const pairs = Object.entries(options).map(
    ([name, value]) => `${name}=${String(value).replaceAll(",", ",,")}`,
  );
  return [head, ...pairs].join(",");
}

export function machineArguments(machine: QemuMachine): readonly string[] {
  const { isArm, type, acceleration, cpus, memoryBackend = "memory-backend-ram" } = machine;
  const size = `${machine.memoryMebibytes}M`;
  const board = isArm ? "virt,gic-version=max" : type;
  return [
    ["-M", `${board},memory-backend=memory`, "-smp", String(cpus), "-m", size],
    ["-object", optionList(memoryBackend, { id: "memory", size })],
    acceleration === "kvm"
      ? ["-accel", "kvm", "-cpu", "host"]
      : ["-accel", `tcg,tb-size=${machine.codeCacheMebibytes ?? 32}`, "-cpu", isArm ? "cortex-a72" : "max"],
    // With SeaBIOS, QEMU 10's default, the initrd can overwrite the ACPI tables.
    board === "microvm" ? ["-bios", "qboot.rom"] : [],
    ["-no-reboot", "-nodefaults", "-no-user-config", "-display", "none"],
    ["-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"],
  ].flat();
}

export function networkArguments(
  links: readonly GuestLink[],
  device = "virtio-net-device",
): readonly string[] {
  return links.flatMap(({ tap, mac }) => [
    ...["-netdev", optionList("tap", { id: tap, ifname: tap, script: "no", downscript: "no" })],
    ...["-device", optionList(device, { netdev: tap, mac })],
  ]);
}

/**
 * Returns a character device that writes to the container's log. QEMU blocks on a `logfile`, whereas it
 * would leave ordinary output queued in the guest, and drop that output at the exit.
 */
export function logChardev(id: string, stream: "stdout" | "stderr"): string {
  // The launch script provides the container's stdout as descriptor 4.
  const logfile = `/proc/self/fd/${stream === "stdout" ? 4 : 2}`;
  return optionList("file", { id, path: "/dev/null", logfile, logappend: "on" });
}

/** On x86, BogoMIPS is twice the time stamp counter's rate in MHz. Unlike `cpu MHz`, it ignores frequency scaling. */
export function tscKilohertz(): number {
  const bogomips = /^bogomips\s*: ([\d.]+)/m.exec(readFileSync("/proc/cpuinfo", "utf8"))?.[1];
  return Math.round(Number(bogomips ?? 4_000) * 500);
}
