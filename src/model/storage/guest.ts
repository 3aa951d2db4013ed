/**
 * Guests: replicas that mount another deployment's replicated volume (`from` in a mount). A guest uses the mount
 * of the running primary, so the image never has a second writer. A service can be the guest only of a holder
 * (volume-holder.ts).
 */
import type { PromiseTerms } from "../cohort/promise.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { allVolumeMountsOf, dataVolumesOf, isLocalVolume, type VolumeMount } from "../deployment/template.ts";
import { type GuestVolume, isHeld, volumeOfHolderName } from "./guest-volume.ts";

export function isGuest(template: ReplicaTemplate): boolean {
  return allVolumeMountsOf(template).some(({ from }) => from !== undefined);
}

/** Returns whether the promise is the replica that owns the volume. */
export function ownsVolume(terms: PromiseTerms, { namespace, name, replica, volume }: GuestVolume): boolean {
  const isReplica = terms.namespace === namespace && terms.name === name && terms.replica === replica;
  return isReplica && terms.template.copies !== undefined && dataVolumesOf(terms.template).includes(volume);
}

/** Returns the template with `from` on each mount for which `ownerOf` names a replica. */
export function asGuest(
  template: ReplicaTemplate,
  ownerOf: (mount: VolumeMount) => string | undefined,
): ReplicaTemplate {
  const convert = (containers: ReplicaTemplate["containers"]): ReplicaTemplate["containers"] =>
    containers.map((container) => ({
      ...container,
      mounts: container.mounts.map((mount) => {
        if (mount.kind !== "volume") return mount;
        const from = ownerOf(mount);
        const { shared: _shared, perReplica: _perReplica, ...rest } = mount;
        return from === undefined ? mount : { ...rest, from };
      }),
    }));
  return {
    ...template,
    initContainers: convert(template.initContainers),
    containers: convert(template.containers),
  };
}

/** Returns the sorted names of the shared replicated volumes that the template mounts. */
export function heldVolumesOf(template: ReplicaTemplate): readonly string[] {
  const names = allVolumeMountsOf(template)
    .filter(isHeld)
    .map(({ volume }) => volume);
  return [...new Set(names)].toSorted();
}

/** Returns whether `user` mounts the shared replicated volume that `holder` holds. */
export function isUserOf(user: PromiseTerms, holder: PromiseTerms): boolean {
  const volume = user.namespace === holder.namespace ? volumeOfHolderName(holder.name) : undefined;
  return volume !== undefined && heldVolumesOf(user.template).includes(volume);
}

type GuestFields = Pick<DeploymentSpec, "template" | "job"> & {
  readonly place?: { readonly everywhere?: boolean | undefined };
};

/** Returns the reason why the spec cannot mount volumes with `from`. */
export function guestConflict(spec: GuestFields): string | undefined {
  const { template, job } = spec;
  const mounts = allVolumeMountsOf(template).filter(({ from }) => from !== undefined);
  const areHeld = mounts.every(isHeld);
  for (const { from, ...mount } of mounts) {
    const conflict = (why: string): string => `cannot mount the volume ${mount.volume} from ${from}: ${why}`;
    if (!isLocalVolume(mount) || (mount.cache ?? mount.perReplica ?? mount.shared) !== undefined)
      return conflict("a mount with from can only have volume, target, subpath and readOnly");
    if (areHeld) continue;
    if (job === undefined && template.oneOff === undefined)
      return conflict(
        "only a job or a one-off run can use another deployment's replicated volume; to share it between services, declare it in a volume document",
      );
    if (from !== mounts[0]?.from)
      return conflict(`${mounts[0]?.from} may run on another machine; use one job for each`);
    const [local] = dataVolumesOf(template);
    if (local !== undefined)
      return conflict(
        `the volume ${local} would stay behind when ${from} changes machines; write to a network volume, or send the data to a server`,
      );
  }
  const [volume] = heldVolumesOf(template);
  const why = volume && heldVolumeConflict(spec, volume);
  return why && `cannot mount the replicated volume ${volume}: ${why}`;
}

function heldVolumeConflict({ template, place }: GuestFields, volume: string): string | undefined {
  const [local] = dataVolumesOf(template);
  if (template.copies !== undefined)
    return "its own copies could be on other machines; set copies on each of its volumes instead";
  if (local !== undefined)
    return `the volume ${local} would stay behind when ${volume} changes machines; make ${local} a shared replicated volume too, or a cache`;
  return place?.everywhere === true
    ? "the users of a volume run on one machine, not on every machine; use a network volume"
    : undefined;
}
