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

/** Gossip has one bit for each entry, because a node's record must fit in a datagram. Never reorder them. */
export const runtimeLabels = [...accelerations, ...nodeRuntimes] as const;

/** A runtime, or the result of the KVM trial. A node has neither `kvm` nor `emulated` without such a result. */
export type RuntimeLabel = (typeof runtimeLabels)[number];

export function runtimeBitsOf(labels: readonly RuntimeLabel[]): number {
  return labels.reduce((bits, label) => bits | (1 << runtimeLabels.indexOf(label)), 0);
}

/** Decodes a node's gossip. The result is empty if the node advertises nothing. */
export function advertisedBy({ runtimeBits }: { readonly runtimeBits?: number }): {
  readonly runtimes?: readonly RuntimeLabel[];
} {
  if (runtimeBits === undefined) return {};
  return { runtimes: runtimeLabels.filter((_label, at) => (runtimeBits & (1 << at)) !== 0) };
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

export function formatMissingRuntime(kind: RuntimeKind): Cause {
  if (isVm(kind)) return causeText("vm-not-prepared", { command: prepareVmsCommand });
  const name = kind === "shim" ? "containerd" : kind;
  return causeText("runtime-missing", { runtime: name, command: commandName("run-doctor") });
}
