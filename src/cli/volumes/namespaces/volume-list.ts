/**
 * The document that lists the volumes that clones and imports have created in a namespace. Without a spec, nothing else
 * shows that a machine that is off has one of them.
 */
import * as v from "valibot";
import { readMarker } from "../../../applying/volumes/unfinished.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { formatUnreached } from "../../../model/fleet/listing.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { VolumesView } from "../../../model/views.ts";

export const volumeListName = "muster-volume-list";

const entrySchema = v.object({ name: v.exactOptional(v.string()), volume: v.string() });
export type ListedVolume = v.InferOutput<typeof entrySchema>;

export const isSameVolume = (a: ListedVolume, b: ListedVolume): boolean =>
  a.name === b.name && a.volume === b.volume;

export async function readVolumeList(
  client: MusterClient,
  namespace: string,
): Promise<readonly ListedVolume[]> {
  const content = await readMarker(client, namespace, volumeListName);
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), v.array(entrySchema)), content);
  return parsed.success ? parsed.output : [];
}

/** Adds the volumes that no replica has used yet, and drops those that are known to be gone. */
export async function updateVolumeList(client: MusterClient, namespace: string): Promise<void> {
  const [before, all] = await Promise.all([readVolumeList(client, namespace), client.allVolumes()]);
  const rows = all.nodes.flatMap(({ volumes }) => volumes).filter((row) => row.namespace === namespace);
  const isComplete = (await silentMachines(client, all)).length === 0;
  const list = before.filter((one) => !isComplete || rows.some((row) => isSameVolume(row, one)));
  for (const { name, volume, isNeverUsed } of rows) {
    const entry = { ...omitUndefined({ name }), volume };
    if (isNeverUsed && !list.some((one) => isSameVolume(one, entry))) list.push(entry);
  }
  if (!Bun.deepEquals(list, before))
    await client.documents.put({ namespace, name: volumeListName, content: JSON.stringify(list) });
}

/** Describes the machines that a listing has missed. After an hour, no listing names a dead machine. */
export async function silentMachines(
  client: MusterClient,
  { unreachable, coverage = 1 }: Pick<VolumesView, "unreachable" | "coverage">,
): Promise<readonly string[]> {
  const { lost = 0 } = (await client.status()).members;
  const machines = lost === 1 ? "a machine that has" : `${lost} machines that have`;
  return [
    ...new Set([...unreachable, ...(coverage < 1 ? [formatUnreached(coverage)] : [])]),
    ...(lost > 0 ? [`${machines} been dead for over an hour`] : []),
  ];
}
