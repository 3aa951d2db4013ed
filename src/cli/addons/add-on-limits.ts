/**
 * Resource limits for add-ons in a namespace with a quota, because a quota rejects containers without limits.
 * docs/guides/add-ons.md lists the values.
 */
import { limitedResources, limitsOf, type LimitedResource, type Quota } from "../../model/quota/quota.ts";
import type { ContainerTemplate, DeploymentSpec } from "../../model/deployment/spec.ts";

const mib = 1024 * 1024;

type Limits = Readonly<Record<LimitedResource, number>>;

const defaultLimits: Limits = { cpuMillis: 250, memoryBytes: 256 * mib };

/**
 * Overrides, keyed by `ADD-ON/CONTAINER`. Files in a tmpfs or in /dev/shm count toward the memory of the
 * container that writes them.
 */
const limitOverrides: Readonly<Record<string, Limits>> = {
  "entrance/proxy": { cpuMillis: 1_000, memoryBytes: 512 * mib },
  "gitops/git": { cpuMillis: 250, memoryBytes: 640 * mib },
};

/**
 * The reservation of each container: its approximate idle usage. Without an explicit reservation, a container
 * would reserve its whole limit on the machine.
 */
const reserved: Limits = { cpuMillis: 10, memoryBytes: 64 * mib };

/**
 * Returns the spec with a limit for each resource that the quota restricts. If the installed add-on
 * (`before`) already runs without a limit for a resource, no such limit is added. Running containers are
 * exempt from the quota's requirement for limits, and adding a limit would replace the replicas.
 */
export function withLimits(
  addOn: string,
  spec: DeploymentSpec,
  quota: Quota,
  before: DeploymentSpec | undefined,
): DeploymentSpec {
  const unlimited =
    before === undefined || before.replicas === 0 ? [] : (limitsOf(before.template).unlimited ?? []);
  const bounded = limitedResources.filter((one) => quota[one] !== undefined && !unlimited.includes(one));
  const limited = (container: ContainerTemplate): ContainerTemplate => {
    const { cpuMillis, memoryBytes } = limitOverrides[`${addOn}/${container.name}`] ?? defaultLimits;
    const resources = {
      ...container.resources,
      ...(bounded.includes("cpuMillis") ? { cpuMillis, reservedCpuMillis: reserved.cpuMillis } : {}),
      ...(bounded.includes("memoryBytes") ? { memoryBytes, reservedMemoryBytes: reserved.memoryBytes } : {}),
    };
    return { ...container, resources };
  };
  const { initContainers, containers } = spec.template;
  const template = {
    ...spec.template,
    initContainers: initContainers.map(limited),
    containers: containers.map(limited),
  };
  return { ...spec, template };
}
