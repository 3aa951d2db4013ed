/**
 * Docker finds a volume by its `name`, so a Compose file may change the volume's key and keep the data. Muster
 * finds it by the key, and would start the services on an empty volume.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { allVolumeMountsOf } from "../../model/deployment/template.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { isSharedMount, sharedVolumeNamesOf } from "../../model/storage/held-mounts.ts";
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
    const users = specs.filter((spec) => isHere(spec) && sharedVolumeNamesOf(spec).includes(name));
    const deployed = [...existing.values()].filter(isHere);
    const mounted = deployed.flatMap(sharedVolumeNamesOf);
    if (users.length === 0 || mounted.includes(name)) continue;
    const stored = (await client.allVolumes()).nodes
      .flatMap(({ volumes }) => volumes)
      .flatMap((one) => (isHere(one) && one.name === undefined ? one.volume : []));
    if (stored.includes(name)) continue;
    const targets = sharedMountsOf(users).flatMap(({ volume, target }) => (volume === name ? target : []));
    const own = deployed.filter(({ application }) => application === users[0]?.application);
    const candidates =
      own.length === 0
        ? stored.filter((volume) => !mounted.includes(volume))
        : sharedMountsOf(own).flatMap(({ volume, target }) => (targets.includes(target) ? volume : []));
    const kept = [
      ...composeVolumes.filter(isHere).map((one) => one.name),
      ...specs.filter(isHere).flatMap(sharedVolumeNamesOf),
    ];
    const former = candidates.find((volume) => !kept.includes(volume));
    if (former !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: `the volume ${namespace}/${name} would start empty, without the data of ${former}: Muster finds a volume by its key under volumes, and not by its name`,
        next: `to keep the data, change the key back to ${former}; to start empty, remove name from the volume`,
      });
  }
}

function sharedMountsOf(specs: readonly DeploymentSpec[]) {
  return specs.flatMap(({ template }) => allVolumeMountsOf(template).filter(isSharedMount));
}
