/**
 * Docker finds a volume by its `name`, so a Compose file may change the volume's key and keep the data. Muster
 * finds it by the key, and would start the services on an empty volume.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { allVolumeMountsOf, isLocalVolume, type VolumeMount } from "../../model/deployment/template.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { isSharedMount } from "../../model/storage/held-mounts.ts";
import { isSharedVolume } from "../../model/storage/volumes.ts";
import type { Declared } from "../declared.ts";
import type { ExistingSpecs } from "./existing-specs.ts";

/**
 * Throws ProblemError if a new volume with a `name` replaces one that the file no longer has: at the same path, or
 * after all services were deleted.
 */
export async function refuseRenamedVolumes(
  client: MusterClient,
  { composed, composeVolumes = composed?.volumes ?? [] }: Declared,
  specs: readonly DeploymentSpec[],
  existing: ExistingSpecs,
): Promise<void> {
  for (const { namespace, name } of composeVolumes.filter(({ hasName }) => hasName)) {
    const isHere = (one: { readonly namespace: string }): boolean => one.namespace === namespace;
    const [declared, deployed] = [specs.filter(isHere), [...existing.values()].filter(isHere)];
    const user = declared.find((spec) => volumesOf([spec]).includes(name));
    const mounted = volumesOf(deployed);
    if (user === undefined || mounted.includes(name)) continue;
    const stored = (await client.allVolumes()).nodes
      .flatMap(({ volumes }) => volumes)
      .filter((one) => isHere(one) && (isSharedVolume(one) || (one.copy && one.name === user.name)));
    if (stored.some(({ volume }) => volume === name)) continue;
    const targets = namedMountsOf(declared).flatMap(({ volume, target }) => (volume === name ? target : []));
    const own = deployed.filter((spec) => spec.application === user.application && spec.holder === undefined);
    const candidates =
      own.length === 0
        ? stored.flatMap(({ volume, isNeverUsed }) => (isNeverUsed || mounted.includes(volume) ? [] : volume))
        : namedMountsOf(own).flatMap(({ volume, target }) => (targets.includes(target) ? volume : []));
    const kept = [...composeVolumes.filter(isHere).map((one) => one.name), ...volumesOf(declared)];
    const former = candidates.find((volume) => !kept.includes(volume));
    if (former !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: `the volume ${namespace}/${name} would start empty, without the data of ${former}: Muster finds a volume by its key under volumes, and not by its name`,
        next: `to keep the data, change the key back to ${former}; to start empty, remove name from the volume`,
      });
  }
}

/** Returns the services' mounts of named volumes, whether shared or their own. */
function namedMountsOf(specs: readonly DeploymentSpec[]): readonly VolumeMount[] {
  return specs
    .flatMap(({ holder, template }) => (holder === undefined ? allVolumeMountsOf(template) : []))
    .filter((mount) => isSharedMount(mount) || (isLocalVolume(mount) && mount.perReplica !== true));
}

function volumesOf(specs: readonly DeploymentSpec[]): readonly string[] {
  return namedMountsOf(specs).map(({ volume }) => volume);
}
