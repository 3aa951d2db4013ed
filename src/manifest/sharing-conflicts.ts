/** Validates fields that conflict with `network`, `pid` or `ipc` modes. */
import type { ContainerTemplate, ReplicaTemplate } from "../model/spec.ts";
import { machineNamespacesOf, needsImages } from "../model/template.ts";
import type { Conflict } from "./conflicts.ts";

export function sharingConflicts(template: ReplicaTemplate): readonly Conflict[] {
  const { networkMode, ipc, sharedMemoryBytes, sysctls = {}, resolvers } = template;
  const conflicts: Conflict[] = [];
  const refuse = (path: Conflict["path"], message: string): void => void conflicts.push({ path, message });
  if (networkMode === "none" && !needsImages(template))
    refuse(["network"], "the runtime process cannot give a program no network");
  if (networkMode === "none" && resolvers !== undefined)
    refuse(["dns"], "nobody can be asked beside network: none");
  if (networkMode === "internal" && resolvers?.servers !== undefined)
    refuse(["dns", "servers"], "nobody outside is asked beside network: internal");
  if (ipc === "host" && sharedMemoryBytes !== undefined)
    refuse(["sharedMemory"], "/dev/shm is the machine's beside ipc: host, with the size that it has");
  for (const name of Object.keys(sysctls)) {
    const isOfNetwork = name.startsWith("net.");
    if (isOfNetwork ? networkMode === "host" : ipc === "host")
      refuse(
        ["sysctls", name],
        `${name} is the machine's beside ${isOfNetwork ? "network" : "ipc"}: host: set it on the machines`,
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
      message: `cannot stand beside ${shared}: host, which belongs to root of the machine`,
    });
  if (container.init === true && template.pid === "host")
    conflicts.push({
      path: ["init"],
      message: "cannot stand beside pid: host, where the machine's is first",
    });
  if (template.networkMode === "host") conflicts.push(...portConflicts(container));
  if (template.networkMode === "none") conflicts.push(...networkNeeds(container));
  return conflicts;
}

/** With `network: host` the process binds the host port itself, so ports cannot be remapped. */
function portConflicts({ ports }: ContainerTemplate): readonly Conflict[] {
  return ports.flatMap(({ published, container, local, address }, index) => {
    if (published === undefined) return [];
    const path = ["ports", index];
    if (published !== container)
      return { path, message: `is published as another one: beside network: host write ${container}` };
    return local === undefined && address === undefined
      ? []
      : { path, message: `names an address: beside network: host the program chooses on which it listens` };
  });
}

function networkNeeds({ ports, probes, preStop }: ContainerTemplate): readonly Conflict[] {
  const message = "takes a network, and there is none beside network: none";
  const { startup, readiness, liveness } = probes;
  const asking = Object.entries({ startup, readiness, liveness }).filter(
    ([, probe]) => probe !== undefined && probe.action.kind !== "exec",
  );
  return [
    ...ports.map((_port, index) => ({ path: ["ports", index], message })),
    ...asking.map(([name]) => ({ path: ["probes", name], message })),
    ...(preStop === undefined || preStop.kind === "exec" ? [] : [{ path: ["preStop"], message }]),
  ];
}
