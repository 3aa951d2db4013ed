/** Finds out whether replicated volumes have reached their `storage`. A replica keeps running while they grow. */
import type { MusterClient } from "../../client/muster-client.ts";
import { sleep } from "../../client/sleep.ts";
import { formatBytes } from "../../format/bytes.ts";
import { formatSymptom } from "../../format/deployment-status.ts";
import { activeCopies } from "../../model/problems/copies-diagnosis.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { storageBytesDefault, type CopiesView } from "../../model/storage/replication.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { DeploymentView } from "../../model/views.ts";

/** A primary begins to grow its volume at once, unless a copy is syncing. */
const waitMs = 10_000;
const pauseMs = 250;

/**
 * Returns why a volume is smaller than `storage`, or undefined if none is. `isRaised` means that a write has just
 * raised `storage`, so the first attempt may not have ended.
 */
export async function growthWarning(
  client: MusterClient,
  first: DeploymentView,
  isRaised: boolean,
): Promise<string | undefined> {
  const deadlineMs = performance.now() + waitMs;
  for (let view = first; ; view = await client.inspect(view)) {
    const slots = activeCopies(view).filter(({ growthProblem }) => isRaised || growthProblem !== undefined);
    const sizes = await Promise.all(slots.map((slot) => mountedBytes(client, view, slot)));
    const { storageBytes = storageBytesDefault } = view.spec;
    const small = slots.filter((_slot, at) => (sizes[at] ?? 0) < storageBytes);
    if (small.length === 0) return undefined;
    for (const slot of small) {
      const { replica, growthProblem: message } = slot;
      const nodeName = primaryOf(slot)?.nodeName ?? "";
      if (message !== undefined)
        return formatSymptom({ kind: "cannot-grow", replica, nodeName, message }, view.name);
    }
    if (performance.now() > deadlineMs)
      return `the volume has not grown to ${formatBytes(storageBytes)} yet; muster volume ls -n ${view.namespace} shows its size`;
    await sleep(pauseMs);
  }
}

function primaryOf({ copies }: CopiesView): CopiesView["copies"][number] | undefined {
  return copies.find(({ isPrimary }) => isPrimary);
}

async function mountedBytes(
  client: MusterClient,
  { namespace, name, spec }: DeploymentView,
  slot: CopiesView,
): Promise<number | undefined> {
  const node = primaryOf(slot)?.node;
  const listed = node === undefined ? undefined : await client.allVolumes({ node }).catch(ignoreRefusal);
  const shared = heldVolumeOf(spec);
  const { copy } =
    listed?.nodes
      .flatMap(({ volumes }) => volumes)
      .filter((one) => one.name === name || (one.name === undefined && one.volume === shared))
      .find(
        (one) =>
          one.namespace === namespace && one.copy?.replica === slot.replica && one.copy.role === "primary",
      ) ?? {};
  // Without `usedBytes`, the size is only that of the reservation.
  return copy?.usedBytes === undefined ? undefined : copy.sizeBytes;
}
