/** The note for a mount that changes between a local volume and a network volume, which copies no data. */
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf } from "../../../model/deployment/template.ts";
import type { Note } from "../../note.ts";

export function networkVolumeNotes(
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
): readonly Note[] {
  const mounts = allVolumeMountsOf(spec.template);
  const replaced = (before === undefined ? [] : allVolumeMountsOf(before.template)).filter(
    (old) =>
      (old.cache ?? old.csi) === undefined &&
      mounts.some(
        ({ volume, target, remote }) =>
          (volume === old.volume || target === old.target) && !remote !== !old.remote,
      ) &&
      !mounts.some(({ volume, remote }) => volume === old.volume && !remote === !old.remote),
  );
  const byVolume = new Map(replaced.map(({ volume, remote }) => [volume, remote !== undefined]));
  return [...byVolume].map(([volume, wasRemote]) => ({ kind: "volume-replaced", volume, wasRemote }));
}
