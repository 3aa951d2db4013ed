/** The removal of `copies` can turn a volume into a shared one, whose name another volume may already have. */
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { volumesOf } from "../../model/storage/volumes.ts";
import type { ExistingSpecs } from "./existing-specs.ts";

/** Throws ProblemError for such a conflict. The node would find it only after it has stopped the replica. */
export async function refuseTakenSharedNames(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  existing: ExistingSpecs,
): Promise<void> {
  const converted = specs.flatMap((spec) => {
    const before = existing.get(deploymentName(spec));
    const replicated = (before === undefined ? [] : volumesOf(before)).filter(
      ({ storage, stores }) => stores && storage === "replicated",
    );
    return volumesOf(spec)
      .filter(({ name, storage }) => name === undefined && storage === "plain")
      .filter(({ volume }) => replicated.some((use) => use.volume === volume))
      .map(({ volume }) => ({ namespace: spec.namespace, name: spec.name, volume }));
  });
  if (converted.length === 0) return;
  const rows = (await client.allVolumes()).nodes.flatMap(({ nodeName, volumes }) =>
    volumes.map((row) => ({ ...row, nodeName })),
  );
  for (const { namespace, name, volume } of converted) {
    const named = rows.filter((row) => row.namespace === namespace && row.volume === volume);
    const shared = named.find((row) => row.name === undefined);
    // Until the first copy is complete, the shared volume has the data itself.
    const hasCopy = named.some((row) => row.name === name && row.copy?.isConsistent === true);
    if (shared === undefined || !hasCopy) continue;
    throw new ProblemError({
      code: "conflict",
      message: `the replicated volume ${volume} in ${namespace} cannot become a plain shared volume, because ${shared.nodeName} has another shared volume of that name`,
      next: `if nothing needs that other volume, run ${removeVolumeCommand({ namespace }, volume, shared.nodeName)}, and apply again`,
    });
  }
}
