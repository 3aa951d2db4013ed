/** Protects the shared volumes of operator-only deployments that were generated from documents. */
import type { DeploymentKey, DeploymentsApi } from "../../api/deployments.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { otherFieldChanges } from "../../model/deployment/spec-changes.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { allVolumeMountsOf } from "../../model/deployment/template.ts";
import { viewProblem } from "../../model/permissions/confinement.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import { isSharedMount, sharedVolumeNamesOf } from "../../model/storage/held-mounts.ts";

export async function refuseOperatorVolumes(
  deployments: DeploymentsApi,
  namespace: string,
  volumes: readonly string[],
): Promise<void> {
  for (const user of volumes.length === 0 ? [] : (await deployments.list(namespace)).filter(isKnown)) {
    if (user.status !== "active" || user.spec.template.document === undefined) continue;
    const volume = sharedVolumeNamesOf(user.spec).find((one) => volumes.includes(one));
    if (volume !== undefined && viewProblem(user) !== undefined)
      throw new ProblemError({
        code: "forbidden",
        message: `${deploymentName(user)} has host access and uses the volume ${volume}, so only an operator can change that volume or add a writer`,
        next: "mount the volume read-only, or ask an operator",
      });
  }
}

export async function refuseOperatorHolder(
  deployments: DeploymentsApi,
  { namespace, name }: DeploymentKey,
): Promise<void> {
  const volume = volumeOfHolderName(name);
  if (volume !== undefined) await refuseOperatorVolumes(deployments, namespace, [volume]);
}

/** Refuses a new writer of such a volume, and a change of its holder other than the needs of its users. */
export async function refuseVolumeChange(deployments: DeploymentsApi, spec: DeploymentSpec): Promise<void> {
  if (spec.holder === undefined && writtenVolumesOf(spec).length === 0) return;
  const found = await deployments.inspect(spec);
  const before = found.ok && found.value.status === "active" ? found.value.spec : undefined;
  const known = before === undefined ? [] : writtenVolumesOf(before);
  await refuseOperatorVolumes(
    deployments,
    spec.namespace,
    writtenVolumesOf(spec).filter((one) => !known.includes(one)),
  );
  const isSame =
    before?.replicas === spec.replicas &&
    before.template.copies === spec.template.copies &&
    before.holder?.beside === spec.holder?.beside &&
    otherFieldChanges({ ...before, holder: {} }, { ...spec, holder: {} }).length === 0;
  if (!isSame) await refuseOperatorHolder(deployments, spec);
}

function writtenVolumesOf({ template }: DeploymentSpec): readonly string[] {
  return allVolumeMountsOf(template).flatMap((mount) =>
    isSharedMount(mount) && !mount.readOnly ? mount.volume : [],
  );
}
