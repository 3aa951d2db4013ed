/** Resolves the data argument of the commands for snapshots and backups. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { dataVolumesOf } from "../../../model/deployment/template.ts";
import type { DataRef } from "../../../model/storage/snapshot.ts";
import { refusePart } from "../data-name.ts";
import {
  candidatesOf,
  findNamed,
  firstMeaning,
  refuseOtherKinds,
  resolveName,
  withOnlyVolume,
} from "../volume-target.ts";

export const dataHelp = "[NAMESPACE/]DEPLOYMENT[/REPLICA], or a shared volume, as NAME or volume:NAME";

/**
 * Returns the first meaning that exists, or else the first meaning. `allowsPart` is for a command that only reads:
 * one volume of a deployment may then stand for all of them, and left-over data is refused.
 */
export async function resolveData(
  client: MusterClient,
  text: string,
  namespace: string,
  { allowsPart = false } = {},
): Promise<DataRef> {
  const next = allowsPart ? "omit @ and the rest; volume snapshot takes the name with --name" : undefined;
  const candidates = await candidatesOf(client, text, namespace, next);
  const named = allowsPart
    ? await resolveName(client, candidates)
    : ((await findNamed(client, candidates)) ?? firstMeaning(candidates));
  const { data, volumes, deployment, leftOverOn } = named;
  // A restore may create data that no deployment declares yet.
  if (!allowsPart && leftOverOn !== undefined && volumes === undefined) return firstMeaning(candidates).data;
  if (volumes !== undefined || data.name === undefined || leftOverOn !== undefined)
    refuseOtherKinds(named, "Muster cannot take or restore a snapshot or a backup of it");
  if (volumes === undefined || deployment === undefined || !isKnown(deployment)) return data;
  if (!allowsPart) refusePart(named, dataVolumesOf(deployment.spec.template));
  return (await withOnlyVolume(client, named)).data;
}
