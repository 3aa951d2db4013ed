/** Finds the snapshots among the arguments of `muster volume rm`. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { formatData, matchesData, snapshotNamePattern } from "../../../model/storage/snapshot.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { parseData } from "../data-name.ts";
import { findSnapshot, snapshotArgument, type FoundSnapshot } from "./snapshot-argument.ts";

/** Returns undefined for a volume. `a/b@c` can be both a snapshot and a volume of the CSI driver `c`. */
export async function snapshotToRemove(
  client: MusterClient,
  text: string,
  namespace: string,
): Promise<FoundSnapshot | undefined> {
  const [path = "", driver] = text.split("@");
  if (driver === undefined) return undefined;
  const { data } = parseData(path, namespace).find(({ volumes }) => volumes !== undefined) ?? {};
  if (data === undefined) return findSnapshot(client, text, namespace);
  const { csi = [] } = await client.allVolumes({ limit: 1 });
  const volume = csi.find(
    (one) =>
      one.namespace === data.namespace &&
      one.name === data.name &&
      one.driver === driver &&
      path.endsWith(`/${one.volume}`),
  );
  if (volume === undefined) {
    const pending = findSnapshot(client, text, namespace, "snapshot or CSI volume");
    return csi.some((one) => one.driver === driver) ? pending.catch(ignoreRefusal) : pending;
  }
  const fullName = `${volume.namespace}/${volume.name}/${volume.volume}@${driver}`;
  const found =
    text === fullName ? undefined : await findSnapshot(client, text, namespace).catch(ignoreRefusal);
  if (found === undefined) return undefined;
  throw usageFailure(
    `${text} names both a CSI volume and a snapshot`,
    `write ${fullName} for the volume, or ${formatData(found.snapshot.of)}@${found.snapshot.id} for the snapshot`,
  );
}

/** Refuses `volume rm db/data nightly`, which would remove the volume although the user means its snapshot. */
export async function refuseSplitSnapshot(
  client: MusterClient,
  [data, name]: readonly string[],
  namespace: string,
): Promise<void> {
  if (data === undefined || name === undefined || data.includes("@") || !snapshotNamePattern.test(name))
    return;
  const { snapshots = [] } = (await client.snapshots.list({}).catch(ignoreRefusal)) ?? {};
  const named = snapshots.filter((one) => one.name === name);
  const meant = named.find(({ of }) => parseData(data, namespace).some((one) => matchesData(one.data, of)));
  if (meant === undefined) return;
  throw usageFailure(
    `${name} is a snapshot of ${data}, but these arguments name two volumes; nothing was removed`,
    `write ${snapshotArgument(meant, named)} for the snapshot, or remove one volume at a time`,
  );
}
