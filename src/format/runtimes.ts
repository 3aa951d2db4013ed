/** Text for the runtimes of nodes and replicas. */
import type { RuntimesView } from "../model/runtimes/advertised.ts";
import { accelerations, type VmStart } from "../model/runtimes/vm.ts";

/** Formats a node's runtimes as `runc,process,vm(kvm)`. */
export function formatNodeRuntimes({ runtimes = [], acceleration }: RuntimesView): string {
  return runtimes
    .map((name) => (name === "vm" && acceleration !== undefined ? `vm(${acceleration})` : name))
    .join(",");
}

/** Formats how VMs run, such as `kvm, snapshot`. Returns "" if none of the containers is a VM. */
export function formatVmStarts(containers: readonly VmStart[]): string {
  return [
    ...accelerations.filter((name) => containers.some(({ acceleration }) => acceleration === name)),
    ...(containers.some(({ fromSnapshot }) => fromSnapshot === true) ? ["snapshot"] : []),
  ].join(", ");
}
