/** Validates fields that conflict with `network`, `pid` or `ipc` modes. */
import type { ContainerTemplate, ReplicaTemplate } from "../../model/deployment/spec.ts";
import { machineNamespacesOf } from "../../model/deployment/template.ts";
import type { Conflict } from "./conflict.ts";

export function sharingConflicts(template: ReplicaTemplate): readonly Conflict[] {
  const { networkMode, ipc, sharedMemoryBytes, sysctls = {}, resolvers } = template;
  const conflicts: Conflict[] = [];
  const refuse = (path: Conflict["path"], message: string): void => void conflicts.push({ path, message });
  if (networkMode === "none" && resolvers !== undefined)
    refuse(["dns"], "cannot be combined with network: none");
  if (networkMode === "internal" && resolvers?.servers !== undefined)
    refuse(
      ["dns", "servers"],
      "cannot be combined with network: internal, which blocks external DNS servers",
    );
  if ((networkMode === "none" || networkMode === "internal") && (template.reach ?? []).length > 0)
    refuse(["reach"], `cannot be combined with network: ${networkMode}, which has no outbound access`);
  if (template.shareProcesses && template.pid === "host")
    refuse(["shareProcesses"], "cannot be combined with the host's PID namespace");
  if (ipc === "host" && sharedMemoryBytes !== undefined)
    refuse(["sharedMemory"], "cannot be combined with ipc: host, which uses the host's /dev/shm");
  for (const name of Object.keys(sysctls)) {
    const isOfNetwork = name.startsWith("net.");
    if (isOfNetwork ? networkMode === "host" : ipc === "host")
      refuse(
        ["sysctls", name],
        `${name} is a host setting with ${isOfNetwork ? "network" : "ipc"}: host; set it on the nodes`,
      );
  }
  return conflicts;
}

/** Returns the conflicts of one container, with paths relative to the container. */
export function containerSharingConflicts(
  container: ContainerTemplate,
  template: ReplicaTemplate,
): readonly Conflict[] {
  const [shared] = machineNamespacesOf(template);
  const conflicts: Conflict[] = [];
  if (container.userNamespace && shared !== undefined)
    conflicts.push({
      path: ["userNamespace"],
      message: `cannot be combined with ${shared}: host, because the host's root user owns that namespace`,
    });
  if (container.init === true && template.pid === "host")
    conflicts.push({
      path: ["init"],
      message: "cannot be combined with pid: host, where the host's init is PID 1",
    });
  for (const key of ["init", "userNamespace"] as const)
    if (template.shareProcesses && container[key])
      conflicts.push({ path: [key], message: "cannot be combined with a shared PID namespace" });
  if (template.networkMode === "host") conflicts.push(...portConflicts(container));
  if (template.networkMode === "none") conflicts.push(...networkNeeds(container));
  return conflicts;
}

/** Rejects port mappings with `network: host`, where the process binds the host's port itself. */
function portConflicts({ ports }: ContainerTemplate): readonly Conflict[] {
  return ports.flatMap(({ published, container, local, address }, index) => {
    if (published === undefined) return [];
    const path = ["ports", index];
    if (published !== container)
      return {
        path,
        message: `cannot be published on a different port with network: host; use ${container} as the published port`,
      };
    return local === undefined && address === undefined
      ? []
      : {
          path,
          message: "cannot have an address with network: host, where the process chooses its listen address",
        };
  });
}

function networkNeeds({ ports, probes, postStart, preStop }: ContainerTemplate): readonly Conflict[] {
  const message = "needs a network, but the deployment has network: none";
  const { startup, readiness, liveness } = probes;
  const networkProbes = Object.entries({ startup, readiness, liveness }).filter(
    ([, probe]) => probe !== undefined && probe.action.kind !== "exec",
  );
  return [
    ...ports.map((_port, index) => ({ path: ["ports", index], message })),
    ...networkProbes.map(([name]) => ({ path: ["probes", name], message })),
    ...(postStart?.kind === "http" ? [{ path: ["postStart"], message }] : []),
    ...(preStop?.kind === "http" ? [{ path: ["preStop"], message }] : []),
  ];
}
