/** Selects the volumes that are deleted with their files. Deleting a holder keeps both copies. */
import type { MusterClient } from "../../client/muster-client.ts";
import { readAll } from "../../client/queries/known-views.ts";
import type { FileMessage } from "../../kubernetes/files/file-object.ts";
import { allKnown } from "../../model/deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import { stillMountedMessage } from "./messages.ts";
import { usersOf } from "./refusals.ts";

/** Returns the existing holders among `specs` that no other deployment mounts, and notes on the mounted ones. */
export async function volumesToDelete(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<{ readonly holders: readonly DeploymentSpec[]; readonly messages: readonly FileMessage[] }> {
  const holders: DeploymentSpec[] = [];
  const messages: FileMessage[] = [];
  for (const [namespace, own] of Map.groupBy(specs, (spec) => spec.namespace)) {
    const volumes = own.flatMap((spec) => (spec.template.copies && heldVolumeOf(spec)) ?? []);
    if (volumes.length === 0) continue;
    const deleted = new Set(own.flatMap(({ name, holder }) => (holder ? [] : name)));
    const read = async () =>
      (await client.deployments(namespace)).filter(
        ({ name, status }) => status === "active" && !deleted.has(name),
      );
    const rest = allKnown(await readAll(read), "Muster cannot determine which volumes it mounts").map(
      ({ spec }) => spec,
    );
    for (const volume of volumes) {
      const holder = rest.find((spec) => spec.template.copies !== undefined && heldVolumeOf(spec) === volume);
      if (holder === undefined) continue;
      const users = usersOf(volume, rest);
      if (users.length === 0) holders.push(holder);
      else messages.push(stillMountedMessage(namespace, volume, users));
    }
  }
  return { holders, messages };
}
