/** The other users of plain volumes that are about to be imported: the import waits for them, or stops them. */
import { formatBytes } from "../../format/bytes.ts";
import { causeText } from "../../model/causes/cause.ts";
import { isCause } from "../../model/causes/parse.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { allKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { isHolderTemplate, localVolumeMountsOf, sharedVolumesOf } from "../../model/deployment/template.ts";
import type { PromiseId } from "../../model/ids.ts";
import { heldVolumesOf } from "../../model/storage/guest.ts";
import type { DeploymentView } from "../../model/views.ts";
import { pause } from "../../ports/clock.ts";
import { placeOfVolume, sharedOwner, type VolumePlace } from "../promises/spec/volume-locations.ts";
import type { ReplicationPorts } from "./replication-ports.ts";

const pollMs = 50;
/** ext4 needs about the rest of an image for itself. */
const usableShare = 0.9;

/** Rejects if an import of these shared volumes would leave another deployment without them. */
export async function checkImport(
  { deploymentsOf, volumes }: ReplicationPorts,
  { namespace, name, template }: PromiseTerms,
  shared: readonly string[],
  sizeBytes: number,
): Promise<void> {
  const listed = shared.length === 0 ? [] : await deploymentsOf(namespace);
  const held = isHolderTemplate(template) ? shared[0] : undefined;
  for (const view of allKnown(listed, "it is not known whether it mounts the same volumes")) {
    const { spec, status, heldUpdate } = view;
    // A held update may be waiting for this replica, and a one-off run matters only while it runs.
    if ((heldUpdate ?? spec.template.oneOff) !== undefined || status !== "active" || spec.name === name)
      continue;
    const volume = shared.find((one) => sharedVolumesOf(spec).includes(`${namespace}/${one}`));
    if (volume !== undefined)
      throw new Error(
        held === undefined
          ? `the shared volume ${volume} cannot be replicated while ${deploymentName(spec)} mounts it; remove that mount, or give one of the volumes another name`
          : `${deploymentName(spec)} still mounts ${volume} as a plain volume; apply that deployment again`,
      );
    if (held !== undefined && heldVolumesOf(spec.template).includes(held) && !isPrepared(view))
      throw new Error(`waiting until the new version of ${deploymentName(spec)} can start`);
  }
  if (held === undefined) return;
  const { deployment } = sharedOwner(namespace, held);
  const { bytes = 0 } = (await volumes.list()).find(({ owner }) => owner.deployment === deployment) ?? {};
  if (bytes > usableShare * sizeBytes)
    throw new Error(`volume ${held} does not fit into ${formatBytes(sizeBytes)}; increase its storage`);
}

/** Returns false while a service runs, and its update waits for something else than a volume, such as an image. */
function isPrepared({ spec, replicas, templateHash, unplaced }: DeploymentView): boolean {
  if (spec.job !== undefined || !replicas.some(({ ready }) => ready)) return true;
  return (
    replicas.some((one) => one.templateHash === templateHash) ||
    unplaced.some((reason) => isCause(reason, "update-awaits-volume"))
  );
}

/**
 * Returns a function that stops the replicas that use these volumes now. Throws if the import must wait for one
 * instead. Only a holder stops services, because their rolling updates wait for its import.
 */
export function userStopOf(
  { activePromises, giveBack, clock }: ReplicationPorts,
  { id, template }: PromiseTerms,
  places: readonly Omit<VolumePlace, "key">[],
): () => Promise<void> {
  const keys = new Set(places.map(({ owner, volume }) => `${owner.deployment}/${volume}`));
  const users = new Map<PromiseId, string>();
  for (const other of activePromises()) {
    const mount = localVolumeMountsOf(other.template).find((one) => keys.has(placeOfVolume(other, one).key));
    if (other.id === id || mount === undefined) continue;
    if (!isHolderTemplate(template) || (other.run ?? other.template.oneOff) !== undefined)
      throw new Error(
        `waiting for a replica of ${deploymentName(other)} to stop using volume ${mount.volume}; stop that deployment if the replica does not end by itself`,
      );
    users.set(other.id, mount.volume);
  }
  return async () => {
    for (const [promise, volume] of users) giveBack([promise], causeText("volume-converting", { volume }));
    while (activePromises().some((one) => users.has(one.id))) await pause(clock, pollMs);
  };
}
