/** The ways in which a replica can request access beyond its containers, to the host or the agent. */
import { defaultCapabilities } from "../container/capability.ts";
import { ofMachine, type ReplicaTemplate } from "../deployment/spec.ts";
import { runtimeOf } from "../runtimes/runtime-table.ts";
import { remoteSourcesOf } from "../storage/remote-volume.ts";
import { csiMountsOf } from "../storage/csi.ts";
import { namesNode } from "../network/destinations.ts";

export const machineAccesses = [
  "program",
  "runtime",
  "privileged",
  "capabilities",
  "system-calls",
  "devices",
  "network",
  "pid",
  "ipc",
  "paths",
  "csi",
  "api",
  "network-volumes",
  "snapshots",
  "reach",
  "host-gateway",
] as const;
export type MachineAccess = (typeof machineAccesses)[number];

/** The runtime that runs host executables. Every other runtime runs images. */
export const processRuntime = "process";

export function machineAccessOf(template: ReplicaTemplate): readonly MachineAccess[] {
  const { runtime, networkMode, pid, ipc, reach } = template;
  const all = [...template.initContainers, ...template.containers];
  const isRequested: Readonly<Record<MachineAccess, boolean>> = {
    program: runtime === processRuntime,
    runtime: runtime !== processRuntime && !runtimeOf(template).isConfining,
    privileged: all.some(({ privileged }) => privileged === true),
    // Adding a capability from the default set, as after dropping `ALL`, grants no extra access.
    capabilities: all.some(({ capabilities }) =>
      capabilities.add.some((name) => !defaultCapabilities.includes(name)),
    ),
    "system-calls": all.some(({ allSystemCalls }) => allSystemCalls === true),
    devices: all.some(({ devices = [] }) => devices.length > 0),
    network: networkMode === ofMachine,
    pid: pid === ofMachine,
    ipc: ipc === ofMachine,
    paths: all.some(({ mounts }) => mounts.some(({ kind }) => kind === "bind")),
    "network-volumes": remoteSourcesOf(template).length > 0,
    // A privileged driver interprets these values, and each can select the data of another namespace.
    csi:
      template.csi !== undefined ||
      csiMountsOf(template).some(
        ({ csi }) => (csi.id ?? csi.parameters ?? csi.secret ?? csi.fsType) !== undefined,
      ),
    // A snapshot may have the data of a deployment that only operators may enter.
    snapshots: all.some(({ mounts }) =>
      mounts.some((one) => one.kind === "volume" && one.snapshot !== undefined),
    ),
    api: template.api !== undefined,
    reach: reach !== undefined && reach.length > 0,
    // An editor may have declared this in a version without `reach`, where it grants nothing.
    "host-gateway": reach !== undefined && namesNode(template),
  };
  return machineAccesses.filter((access) => isRequested[access]);
}
