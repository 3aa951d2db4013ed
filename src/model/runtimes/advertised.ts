/** The runtimes that a node advertises, and their comparison with the runtime that a replica needs. */
import { causeText, type Cause } from "../causes/cause.ts";
import { commandName, prepareVmsCommand } from "../problems/advice-text.ts";
import {
  nodeRuntimes,
  runtimeKindOf,
  runtimes,
  type RuntimeChoice,
  type RuntimeKind,
} from "./runtime-table.ts";
import { accelerations, type Acceleration } from "./vm.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { cdiDevicesOf, type DeviceUsers } from "../container/cdi.ts";

/** Gossip has one bit for each entry, because a node's record must fit in a datagram. Never reorder them. */
export const runtimeLabels = [...accelerations, ...nodeRuntimes, "cdi"] as const;

/**
 * A runtime, the result of the KVM trial, or `cdi` for a node with any usable CDI device. A node has neither `kvm`
 * nor `emulated` without such a result.
 */
export type RuntimeLabel = (typeof runtimeLabels)[number];

/** The bit of `cdi` leaves room for further runtimes. Bits 13 and 14 are `encryptionBits`. */
function bitOf(label: RuntimeLabel): number {
  return 1 << (label === "cdi" ? 15 : runtimeLabels.indexOf(label));
}

export function runtimeBitsOf(labels: readonly RuntimeLabel[]): number {
  return labels.reduce((bits, label) => bits | bitOf(label), 0);
}

/** Decodes a node's gossip. The result is empty if the node advertises nothing. */
export function advertisedBy({ runtimeBits }: { readonly runtimeBits?: number }): {
  readonly runtimes?: readonly RuntimeLabel[];
} {
  if (runtimeBits === undefined) return {};
  return { runtimes: runtimeLabels.filter((label) => (runtimeBits & bitOf(label)) !== 0) };
}

export interface RuntimesView {
  /** The runtimes that the node has and accepts. Absent if the node advertises nothing. */
  readonly runtimes?: readonly string[];
  /** The result of the KVM trial. Absent on a machine that is not prepared for VMs. */
  readonly acceleration?: Acceleration;
}

export function runtimesView(labels: readonly RuntimeLabel[] | undefined): RuntimesView {
  if (labels === undefined) return {};
  return omitUndefined({
    runtimes: nodeRuntimes.filter((name) => labels.includes(name)),
    acceleration: accelerations.find((name) => labels.includes(name)),
  });
}

/** Returns the runtime that a node must have, or undefined if the node's default will do. */
export function neededRuntime(choice: RuntimeChoice): RuntimeKind | undefined {
  return choice.runtime === undefined ? undefined : runtimeKindOf(choice);
}

export function isVm(kind: RuntimeKind | undefined): boolean {
  return kind !== undefined && runtimes[kind].adapter === "vm";
}

/**
 * Returns whether the node is known to lack the runtime. That keeps new replicas away, but never evicts one,
 * because a daemon may only be restarting. A missing executable or shim shows when a container is created.
 */
export function lacksRuntime(
  node: { readonly runtimes?: readonly RuntimeLabel[] },
  kind: RuntimeKind | undefined,
): boolean {
  if (kind === undefined || kind === "executable") return false;
  return node.runtimes?.includes(kind === "shim" ? "containerd" : kind) === false;
}

/** Returns whether the node is known to have no CDI device at all. Only the node itself knows their names. */
export function lacksCdi(
  node: { readonly runtimes?: readonly RuntimeLabel[] },
  devices: readonly string[] = [],
): boolean {
  return devices.length > 0 && node.runtimes?.includes("cdi") === false;
}

/** Returns whether gossip shows that the node lacks the template's runtime or CDI devices. */
export function cannotRun(
  node: { readonly runtimes?: readonly RuntimeLabel[] },
  template: RuntimeChoice & DeviceUsers,
): boolean {
  return lacksRuntime(node, neededRuntime(template)) || lacksCdi(node, cdiDevicesOf(template));
}

export function formatMissingRuntime(kind: RuntimeKind): Cause {
  if (isVm(kind)) return causeText("vm-not-prepared", { command: prepareVmsCommand });
  const name = kind === "shim" ? "containerd" : kind;
  return causeText("runtime-missing", { runtime: name, command: commandName("run-doctor") });
}
