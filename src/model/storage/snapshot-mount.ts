/** Mounts of a snapshot's whole tree, through which a job backs up a snapshot or fills an import. */
import type { DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { allVolumeMountsOf, type VolumeMount } from "../deployment/template.ts";
import { isWithin } from "../container/tree-path.ts";

export type SnapshotMount = VolumeMount & { readonly snapshot: string };

export function snapshotMount(snapshot: string, target: string, readOnly: boolean): SnapshotMount {
  return { kind: "volume", volume: `snapshot-${snapshot}`, target, readOnly, snapshot };
}

export function snapshotMountsOf(template: ReplicaTemplate): readonly SnapshotMount[] {
  return allVolumeMountsOf(template).filter((mount): mount is SnapshotMount => mount.snapshot !== undefined);
}

/** Returns the reason why the spec cannot mount its snapshots. */
export function snapshotMountConflict({
  template,
  job,
}: Pick<DeploymentSpec, "template" | "job">): string | undefined {
  for (const mount of snapshotMountsOf(template)) {
    const conflict = (why: string): string => `cannot mount the snapshot ${mount.snapshot}: ${why}`;
    const plain = snapshotMount(mount.snapshot, mount.target, mount.readOnly);
    const other = Object.keys(mount).find((key) => !(key in plain));
    if (other !== undefined) return conflict(`leave ${other} out`);
    if (mount.volume !== plain.volume) return conflict(`volume must be ${plain.volume}`);
    const inner = nestedPath(template, mount);
    if (inner !== undefined)
      return conflict(`the mount point ${inner} would change it; use a path outside ${mount.target}`);
    if (job === undefined && template.oneOff === undefined)
      return conflict("only a job or a one-off run can mount a snapshot; for a service, clone the snapshot");
  }
  return undefined;
}

function nestedPath(
  { initContainers, containers }: ReplicaTemplate,
  outer: SnapshotMount,
): string | undefined {
  return [...initContainers, ...containers]
    .filter(({ mounts }) => mounts.includes(outer))
    .flatMap(({ mounts, files }) => [...mounts.map(({ target }) => target), ...files.map(({ path }) => path)])
    .find((path) => path !== outer.target && isWithin(path, outer.target));
}
