/**
 * The document that lists the undeclared data that clones and imports have created in a namespace. The directory finds
 * data only by name, so nothing else shows that a machine that is off has some.
 */
import { parseDataNames, namesOf, readMarker, type DataNames } from "../../../applying/volumes/unfinished.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { DataRef } from "../../../model/storage/snapshot.ts";
import { retryOnConflict } from "../../../client/documents-client.ts";

export const volumeListName = "muster-volume-list";
const attemptsMax = 5;

const parse = (content: string | undefined): DataNames => parseDataNames(content) ?? [];

export async function readVolumeList(client: MusterClient, namespace: string): Promise<readonly DataRef[]> {
  return parse(await readMarker(client, namespace, volumeListName)).map((one) => ({ namespace, ...one }));
}

export async function addToVolumeList({ documents }: MusterClient, data: readonly DataRef[]): Promise<void> {
  for (const [namespace, added] of Map.groupBy(data, (one) => one.namespace))
    await retryOnConflict(attemptsMax, async () => {
      const key = { namespace, name: volumeListName };
      const before = await documents.get(key);
      const content = JSON.stringify(namesOf([...parse(before?.content), ...added]));
      await documents.put({ ...key, content }, { ifMatch: before?.etag, createOnly: before === undefined });
    });
}
