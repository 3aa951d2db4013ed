/**
 * A named volume of Compose belongs to its project, but a replicated volume belongs to one deployment. A renamed
 * service would therefore start with an empty volume.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { ExistingSpecs } from "./existing-specs.ts";
import { sharedDataError } from "../volumes/refusals.ts";
import { isSharedVolume, keptVolumesOf } from "../../model/storage/volumes.ts";

/** Throws ProblemError if a replicated service gets a volume whose data is in another deployment's copies. */
export async function refuseChangedOwners(
  client: MusterClient,
  services: readonly DeploymentSpec[],
  existing: ExistingSpecs,
): Promise<void> {
  const added = services.flatMap((spec) => {
    const before = existing.get(deploymentName(spec));
    const known = before === undefined ? [] : replicatedVolumesOf(before);
    return replicatedVolumesOf(spec).filter(({ volume }) => !known.some((one) => one.volume === volume));
  });
  if (added.length === 0) return;
  const stored = (await client.allVolumes()).nodes.flatMap(({ volumes }) => volumes);
  // The specs also cover the copies on nodes that are down.
  const replicated = [
    ...stored.filter(({ copy }) => copy !== undefined),
    ...existing.values().flatMap(replicatedVolumesOf),
  ];
  for (const { namespace, name, volume } of added) {
    const isNamed = (one: { readonly namespace: string; readonly volume: string }): boolean =>
      one.namespace === namespace && one.volume === volume;
    const hasData = stored.some((one) => isNamed(one) && (one.name ?? name) === name);
    const owner = replicated.find(isNamed);
    if (owner !== undefined && isSharedVolume(owner) && !hasData)
      throw sharedDataError("x-muster-copies", { namespace, name }, volume);
    if (owner !== undefined && !hasData)
      throw new ProblemError({
        code: "conflict",
        message: `${namespace}/${name} would start with an empty volume ${volume}, because the data is in the replicated volumes of ${owner.name}`,
        next: `to keep the data, apply three times, and wait after each: ${owner.name} without x-muster-copies, ${name} in its place with pruning, and ${name} with x-muster-copies; to start empty, give the volume another name, or delete ${owner.name} and run ${removeVolumeCommand(owner, volume)} on its machines`,
      });
  }
}

function replicatedVolumesOf(spec: DeploymentSpec): readonly {
  readonly namespace: string;
  readonly name: string;
  readonly volume: string;
}[] {
  return keptVolumesOf(spec)
    .filter(({ storage, stores, perReplica }) => stores && storage === "replicated" && perReplica !== true)
    .map(({ volume }) => ({ namespace: spec.namespace, name: spec.name, volume }));
}
