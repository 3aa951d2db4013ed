/**
 * Prevents containers from creating device files in Muster namespaces where a user has the editor role.
 *
 * By default, a container may create device files, and only its cgroup prevents it from opening them. A user
 * with a shell on the host is outside that cgroup, and can reach the container's files through /proc/PID/root
 * of a process with the same UID. An editor with such a shell could open the raw disk this way.
 */
import { machineAccessOf } from "../../../model/permissions/machine-access.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { runtimeKindOf, supports } from "../../../model/runtimes/runtime-table.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";

const mknodCapability = "MKNOD";

/**
 * Drops the MKNOD capability. Called if a user has the editor role in the replica's namespace. A replica with
 * host access is left unchanged, because editors can neither change such a replica nor exec into it.
 */
export function withoutDeviceFiles(spec: ContainerSpec, template: ReplicaTemplate): ContainerSpec {
  if (machineAccessOf(template).length > 0 || !supports(runtimeKindOf(template), "capabilities")) return spec;
  const { add = [], drop = [] } = spec.capabilities ?? {};
  return {
    ...spec,
    capabilities: { add: add.filter((name) => name !== mknodCapability), drop: [...drop, mknodCapability] },
  };
}
