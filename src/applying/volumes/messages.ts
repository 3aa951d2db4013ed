/** The notes about shared replicated volumes that belong to no single change. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { FileMessage } from "../../kubernetes/files/file-object.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import type { Key } from "../declared.ts";
import { ownNamesOf } from "./refusals.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";

export function stillMountedMessage(namespace: string, volume: string, users: readonly Key[]): FileMessage {
  const names = users.map(({ name }) => name).join(", ");
  return {
    severity: "note",
    message: `the replicated volume ${namespace}/${volume} is kept, because it is still mounted by ${names}`,
  };
}

/** Like `ownVolumeMessages`, for a deployment that is created without `apply`. */
export async function ownVolumeNotes(client: MusterClient, spec: DeploymentSpec): Promise<readonly string[]> {
  if (ownNamesOf(spec).length === 0) return [];
  const listed = (await client.deployments(spec.namespace).catch(ignoreRefusal)) ?? [];
  const replicated = listed.filter(isKnown).flatMap((view) => heldVolumeOf(view.spec) ?? []);
  return ownVolumeMessages(spec, new Set(replicated)).map(({ message }) => message);
}

/** Warns about each mount that has the name of a `replicated` volume, but is not shared. */
export function ownVolumeMessages(
  spec: DeploymentSpec,
  replicated: ReadonlySet<string>,
): readonly FileMessage[] {
  const about = deploymentName(spec);
  return [...new Set(ownNamesOf(spec)).intersection(replicated)].map((volume) => ({
    severity: "warning",
    about,
    message: `${about} has its own volume ${volume}, which is not the replicated volume of that name; to mount that one, set shared: true on the mount in a manifest, or start a one-off run from one of its users`,
  }));
}
