/** The memory and probe timeouts of a VM, and how a VM runs. */
import type { Probe } from "../container/probe.ts";
import { runtimeKindOf, runtimeOf, type RuntimeChoice } from "./runtime-table.ts";

const mebibyte = 1024 * 1024;

/** The memory limit of a VM whose spec has none. A guest's size is fixed at its boot. */
export const vmMemoryBytesDefault = 256 * mebibyte;

/** The memory that a VM needs on top of its limit. A unikernel needs only `qemuBytes`. */
export const vmOverhead = { guestBytes: 112 * mebibyte, qemuBytes: 80 * mebibyte } as const;

export const accelerations = ["kvm", "emulated"] as const;
export type Acceleration = (typeof accelerations)[number];

/** Returns the memory limit in force, given the limit in the spec. 0 means unlimited. */
export function memoryLimitOf(choice: RuntimeChoice, memoryBytes: number): number {
  return memoryBytes === 0 && runtimeOf(choice).adapter === "vm" ? vmMemoryBytesDefault : memoryBytes;
}

/** Returns the memory that placement and quotas count on top of a replica's own. */
export function memoryOverheadOf(choice: RuntimeChoice): number {
  const kind = runtimeKindOf(choice);
  if (kind === "vm") return vmOverhead.guestBytes + vmOverhead.qemuBytes;
  return kind === "unikernel" ? vmOverhead.qemuBytes : 0;
}

/** Time for a guest to start a process. Under emulation, that alone can exceed a probe's default timeout. */
const execStartMs = 10_000;

export function probeTimeoutOf(choice: RuntimeChoice, { action, timeoutMs }: Probe): number {
  return timeoutMs + (action.kind === "exec" && choice.runtime === "vm" ? execStartMs : 0);
}

/** The way in which a container's VM last started. Both fields are absent for other runtimes. */
export interface VmStart {
  readonly acceleration?: Acceleration;
  readonly fromSnapshot?: boolean;
}
