/** The documents that mark a namespace whose data is incomplete, because a clone, a deletion or a restore has not finished. */
import * as v from "valibot";
import type { MusterClient } from "../../client/muster-client.ts";
import { restoreAllCommand } from "../../format/backup-advice.ts";
import { joined } from "../../format/counting.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { shortId } from "../../model/ids.ts";
import { hasCode, ProblemError } from "../../model/problems/problem.ts";
import { unfinishedRestoreName } from "../../model/storage/ended-backups.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import { keptVolumesOf } from "../../model/storage/volumes.ts";

/** The content is the source's namespace. */
export const unfinishedCloneName = "muster-unfinished-clone";
export const unfinishedDeletionName = "muster-unfinished-deletion";

/** Deployments with volumes, and shared volumes, of one namespace. */
const dataNamesSchema = v.array(v.union([v.object({ name: v.string() }), v.object({ volume: v.string() })]));
export type DataNames = v.InferOutput<typeof dataNamesSchema>;

/** Drops namespaces, replicas and duplicates. */
export function namesOf(data: readonly Partial<DataRef>[]): DataNames {
  const names = data.map(({ name, volume = "" }) => (name === undefined ? { volume } : { name }));
  return [...new Map(names.map((one) => [JSON.stringify(one), one])).values()];
}

/** Returns undefined for a missing or invalid list. */
export function parseDataNames(content: string | undefined): DataNames | undefined {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), dataNamesSchema), content);
  return parsed.success ? parsed.output : undefined;
}

const deletionSchema = v.object({
  /** The data that the namespace is known to have had. */
  data: dataNamesSchema,
  /** The short IDs of the machines that were left with nothing. Absent until all that responded are in that state. */
  cleared: v.exactOptional(v.array(v.string())),
});
export type UnfinishedDeletion = v.InferOutput<typeof deletionSchema>;

/** Returns the marker's content. A viewer reads no documents, and a minority of the machines cannot rule one out. */
export async function readMarker(
  client: MusterClient,
  namespace: string,
  name: string,
): Promise<string | undefined> {
  const document = await client.documents.get({ namespace, name }).catch((error: unknown) => {
    if (!hasCode(error, "forbidden", "no-quorum")) throw error;
  });
  return document?.content;
}

export async function readDeletion(
  client: MusterClient,
  namespace: string,
): Promise<UnfinishedDeletion | undefined> {
  const content = await readMarker(client, namespace, unfinishedDeletionName);
  if (content === undefined) return undefined;
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), deletionSchema), content);
  return parsed.success ? parsed.output : { data: [] };
}

/** Returns the names under which the directory records the volumes of the deployment. */
export function dataOf(spec: DeploymentSpec): readonly DataRef[] {
  const { namespace, name } = spec;
  return keptVolumesOf(spec).flatMap((use) => [
    { namespace, name },
    ...(use.name === undefined ? [{ namespace, volume: use.volume }] : []),
  ]);
}

/** Describes each part of `data` that the directory records on a machine other than these, given by short ID. */
export async function findElsewhere(
  client: MusterClient,
  data: readonly DataRef[],
  machines: readonly string[],
): Promise<readonly string[]> {
  const found: string[] = [];
  for (const [name, one] of new Map(data.map((ref) => [formatData(ref), ref])))
    for (const { node, nodeName } of (await client.locateVolumes(one)).nodes)
      if (!machines.includes(shortId(node))) found.push(`${name} on ${nodeName}`);
  return found;
}

/** Throws ProblemError if this data could be data that a deletion of its namespace has not reached. */
export async function refuseUnfinishedDeletions(
  client: MusterClient,
  data: readonly DataRef[],
): Promise<void> {
  for (const [namespace, own] of Map.groupBy(data, (one) => one.namespace)) {
    const deletion = await readDeletion(client, namespace);
    if (deletion === undefined) continue;
    const remains = deletion.cleared && (await findElsewhere(client, own, deletion.cleared));
    if (remains?.length === 0) continue;
    throw new ProblemError({
      code: "conflict",
      message: `the deletion of the namespace ${namespace} has not finished, and ${remains === undefined ? "may have left old volumes" : `has left ${joined(remains)}`}; nothing was changed`,
      next: `repeat the command that deletes the namespace with its volumes; to use the remaining data instead, run muster document rm ${namespace}/${unfinishedDeletionName}`,
    });
  }
}

/**
 * Throws ProblemError if the specs would start on the data of an unfinished deletion, or on empty volumes whose
 * backups a restored fleet has not restored. `before` returns the deployed spec.
 */
export async function refuseUnfinishedData(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  before: (spec: DeploymentSpec) => DeploymentSpec | undefined = () => undefined,
): Promise<void> {
  await refuseUnfinishedDeletions(client, specs.filter((spec) => before(spec) === undefined).flatMap(dataOf));
  const starting = specs.flatMap((spec) => {
    const old = before(spec);
    const used = old === undefined || isStopped(old) ? [] : dataOf(old).map(formatData);
    return isStopped(spec) ? [] : dataOf(spec).filter((one) => !used.includes(formatData(one)));
  });
  for (const [namespace, data] of Map.groupBy(starting, (one) => one.namespace)) {
    const content = await readMarker(client, namespace, unfinishedRestoreName);
    if (content === undefined) continue;
    const awaited = parseDataNames(content)?.map((one) => formatData({ namespace, ...one }));
    const empty = new Set<string>();
    for (const one of data.filter((ref) => awaited?.includes(formatData(ref)) ?? true))
      // A replica uses the recorded data, or waits for it.
      if ((await client.locateVolumes(one)).nodes.length === 0) empty.add(formatData(one));
    const isStartingEmpty = (spec: DeploymentSpec): boolean =>
      keptVolumesOf(spec).some(({ name, volume }) =>
        empty.has(formatData(name === undefined ? { namespace, volume } : { namespace, name })),
      );
    const names = specs.filter(
      (spec) => spec.namespace === namespace && !isStopped(spec) && isStartingEmpty(spec),
    );
    if (names.length > 0)
      throw new ProblemError({
        code: "conflict",
        message: `${joined(names.map(deploymentName))} would start empty on this restored fleet, and ${awaited === undefined ? "may have" : "has"} backups; nothing was changed`,
        next: `${awaited === undefined ? "first" : "apply it with replicas: 0, and"} run ${restoreAllCommand(namespace)}; to start empty, run muster document rm ${namespace}/${unfinishedRestoreName}`,
      });
  }
}

/** Narrows the marker of a restored fleet, if there is one, to the data that still awaits its backups. */
export async function narrowUnfinishedRestore(
  client: MusterClient,
  namespace: string,
  awaited: readonly DataRef[],
): Promise<void> {
  const key = { namespace, name: unfinishedRestoreName };
  if ((await readMarker(client, namespace, key.name)) === undefined) return;
  if (awaited.length === 0) await client.documents.delete(key);
  else await client.documents.put({ ...key, content: JSON.stringify(namesOf(awaited)) });
}
