/** Resolves an argument that may name a shared replicated volume instead of a deployment. */
import type { DeploymentKey } from "../../api/deployments.ts";
import { type ListedDeployment, isKnown } from "../../model/deployment/listed-deployment.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { ProblemError, ignoreRefusal } from "../../model/problems/problem.ts";
import { csiVolumesOf } from "../../model/storage/csi.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { heldVolumesOf } from "../../model/storage/guest.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { usageFailure } from "../terminal/failure.ts";
import { volumePrefix } from "../../format/volume-names.ts";

export function holderKey(namespace: string, volume: string): DeploymentKey {
  return { namespace, name: holderNameOf(volume) };
}

/** Returns the holder of the volume with this name, if there is one. */
export async function findHolder(
  client: MusterClient,
  { namespace, name }: DeploymentKey,
): Promise<ListedDeployment | undefined> {
  const key = holderKey(namespace, name);
  const found = namePattern.test(key.name) ? await client.find(key).catch(ignoreRefusal) : undefined;
  return found !== undefined && isHolder(found) ? found : undefined;
}

/** Runs the request for the deployment or, if there is none, for the volume of the same name. */
export async function onDeploymentOrVolume<T>(
  client: MusterClient,
  key: DeploymentKey,
  request: (key: DeploymentKey) => Promise<T>,
): Promise<T> {
  try {
    return await request(key);
  } catch (error) {
    const isAbsent = error instanceof ProblemError && error.problem.code === "not-found";
    if (!isAbsent || (await findHolder(client, key)) === undefined) throw error;
    return request(holderKey(key.namespace, key.name));
  }
}

/** Returns the deployment that has the copies. A user without volumes of its own stands for its volume. */
export async function dataOwner(client: MusterClient, key: DeploymentKey): Promise<DeploymentKey> {
  const found = await onDeploymentOrVolume(client, key, (one) => client.find(one)).catch(ignoreRefusal);
  if (found === undefined) return key;
  const { namespace, name } = found;
  const used =
    isKnown(found) && csiVolumesOf(found.spec.template).length === 0
      ? heldVolumesOf(found.spec.template)
      : [];
  const [volume, another] = used;
  if (another !== undefined)
    throw usageFailure(
      `${deploymentName(key)} uses several replicated volumes`,
      `name one of them: ${used.map((one) => `${volumePrefix}${one}`).join(", ")}`,
    );
  return volume === undefined ? { namespace, name } : holderKey(namespace, volume);
}
