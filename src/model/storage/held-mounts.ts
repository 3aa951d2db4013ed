/** Converts between the shared mounts that users write and the stored mounts of shared replicated volumes. */
import type { DeploymentSpec, Mount, ReplicaTemplate } from "../deployment/spec.ts";
import { allVolumeMountsOf, isLocalVolume, type VolumeMount } from "../deployment/template.ts";
import { holderNameOf, isHeld } from "./guest-volume.ts";

export function isSharedMount(mount: VolumeMount): boolean {
  return isHeld(mount) || (mount.shared === true && mount.cache !== true && isLocalVolume(mount));
}

/** Returns the names of the shared volumes that the spec mounts, whether plain or replicated. */
export function sharedVolumeNamesOf({ template }: DeploymentSpec): readonly string[] {
  return [
    ...new Set(
      allVolumeMountsOf(template)
        .filter(isSharedMount)
        .map(({ volume }) => volume),
    ),
  ];
}

/** Returns the keys that the holders of the spec's shared volumes have, if those volumes are replicated. */
export function holdersOf(spec: DeploymentSpec): readonly Pick<DeploymentSpec, "namespace" | "name">[] {
  const volumes = spec.holder === undefined ? sharedVolumeNamesOf(spec) : [];
  return volumes.map((volume) => ({ namespace: spec.namespace, name: holderNameOf(volume) }));
}

/** Returns the spec with `from` on the shared mounts of the `replicated` volumes, and on no other shared mount. */
export function withHeldVolumes(spec: DeploymentSpec, replicated: ReadonlySet<string>): DeploymentSpec {
  const convert = (mount: Mount): Mount => {
    if (mount.kind !== "volume" || !isSharedMount(mount)) return mount;
    if (isHeld(mount) === replicated.has(mount.volume)) return mount;
    const { shared: _shared, from: _from, ...rest } = mount;
    return isHeld(mount) ? { ...rest, shared: true } : { ...rest, from: holderNameOf(mount.volume) };
  };
  const convertAll = (containers: ReplicaTemplate["containers"]): ReplicaTemplate["containers"] =>
    containers.map((container) => ({ ...container, mounts: container.mounts.map(convert) }));
  const { initContainers, containers } = spec.template;
  return {
    ...spec,
    template: {
      ...spec.template,
      initContainers: convertAll(initContainers),
      containers: convertAll(containers),
    },
  };
}
