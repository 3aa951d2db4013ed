/** Prepares the image of a stopped replica for a restore, so that no other copy can bring the old data back. */
import { defined } from "../../../model/assert.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { formatData } from "../../../model/storage/snapshot.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { IdleMount } from "../../replication/idle-mounts.ts";
import type { MountedImage } from "../../replication/replication-ports.ts";
import type { Replication } from "../../replication/replication.ts";
import type { FindDataPorts } from "../find-data.ts";
import type { InstallClaimPorts } from "../install-claim.ts";
import type { Data, Work } from "../steps.ts";

export interface StoppedCopiesPorts
  extends Pick<InstallClaimPorts, "change" | "peers">, Pick<FindDataPorts, "deployments"> {
  readonly replication: Pick<Replication, "mountedImage" | "idleMounts"> | undefined;
  readonly clock: Clock;
}

const pollMs = 200;
/** How long a replica may take to finish its start or its stop, on top of its stop timeout. */
const waitMs = 30_000;

/** Returns the mount of the running replica, or else a new mount, which the caller must dispose of. */
export async function awaitImage(
  { replication, clock }: StoppedCopiesPorts,
  data: Data,
  { signal }: Work,
): Promise<MountedImage | IdleMount> {
  const slot = defined(data.slot, "the slot");
  const { desired, spec } = ownerOf(data);
  // The mount of a replica that is being stopped would end during the restore.
  const isStopping = slot.replica >= desired;
  const limitMs = waitMs + spec.template.stopTimeoutMs;
  for (const until = clock.now() + limitMs; clock.now() < until; await pause(clock, pollMs, signal)) {
    signal.throwIfAborted();
    const running = isStopping ? undefined : replication?.mountedImage(slot);
    const image = running ?? (await replication?.idleMounts.open(slot));
    if (image !== undefined) return image;
  }
  const late = replication?.mountedImage(slot);
  if (late === undefined) throw inTransition(data);
  return late;
}

/** Leaves the mounted copy as the only current one, first in the log and then on disk. */
export async function outdateOthers(
  { change, deployments, peers }: StoppedCopiesPorts,
  data: Data,
  mount: IdleMount,
  work: Work,
): Promise<void> {
  const { namespace, name } = ownerOf(data);
  const { replica } = defined(data.slot, "the slot");
  const currentNodes = async (): Promise<readonly string[]> => {
    const found = await deployments.inspect({ namespace, name });
    if (!found.ok) throw new ProblemError(found.error);
    const slot = found.value.copies?.find((one) => one.replica === replica);
    // A deployment that was created again has no record until its first start, which waits for this mount.
    if ((slot?.copies.length ?? 0) === 0 && !found.value.replicas.some((one) => one.replica === replica))
      return [peers.self];
    if (slot === undefined || slot.isStale === true) throw inTransition(data);
    return slot.copies.flatMap(({ node, state }) => (state === "current" ? node : []));
  };
  const before = await currentNodes();
  if (!before.includes(peers.self)) throw inTransition(data);
  // The log keeps the copy of a replica that has begun to start on the other node.
  for (const node of before.filter((one) => one !== peers.self)) {
    const options = { requestId: `restore/${work.id}/${node}` };
    const outcome = await change({ namespace, name }, options, {
      kind: "forget-data",
      node,
      onlyReplica: replica,
    });
    if (!outcome.ok) throw new ProblemError(outcome.error);
  }
  if ((await currentNodes()).join() !== peers.self) throw inTransition(data);
  await mount.supersede();
  work.note(`${formatData(data.ref)} is stopped, and has only one current copy until it starts`);
}

function ownerOf({ users, slot }: Data): DeploymentView {
  return defined(
    users.find(({ id }) => id === slot?.deployment),
    "the owner of the image",
  );
}

function inTransition(data: Data): ProblemError {
  return new ProblemError({
    code: "conflict",
    message: `the replica with the copies of ${formatData(data.ref)} is starting or stopping`,
    ...advise`try again when it runs, or after ${{ kind: "scale", deployment: deploymentName(ownerOf(data)), replicas: 0 }}`,
  });
}
