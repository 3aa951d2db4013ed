/**
 * Replaces a deployment that is being pruned (the blocker) with one that needs its published port, volume or
 * quota (the successor). The successor is created with zero replicas, the blocker is deleted, and then the
 * successor is scaled up.
 */
import { tagsToResolve } from "../../model/images/pin.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { allVolumeMountsOf, imagesOf } from "../../model/deployment/template.ts";
import type { DeploymentView } from "../../model/views.ts";
import { allKnown } from "../../model/deployment/listed-deployment.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { readAll } from "../../client/queries/known-views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { OpenQuestion } from "../failures.ts";
import { nothingWritten, writeEach, type SeveralWrites } from "../batch-writes.ts";
import { conflictingPorts } from "./port-conflicts.ts";
import { overQuotaError } from "./quota-check.ts";
import { deletion, waitUntilStopped } from "./writes.ts";
import type { DeploymentWrite } from "../changes.ts";
import { isSharedMount } from "../../model/storage/held-mounts.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import { mountedSharedVolumesOf } from "../../model/storage/volumes.ts";

type Declare = (spec: DeploymentSpec) => Promise<DeploymentWrite>;

export interface Handover {
  /** Deployments to prune before their successors can start. */
  readonly blockers: readonly DeploymentView[];
  /** New deployments that need the port or the volume of a blocker. */
  readonly successors: readonly DeploymentSpec[];
  /**
   * Deployments other than `successors` that need a blocker's port, volume or quota. They are written last.
   */
  readonly last: readonly DeploymentSpec[];
}

interface Facts {
  readonly specs: readonly DeploymentSpec[];
  readonly left: readonly DeploymentView[];
  /** Deployments that fit the quota only after pruning. */
  readonly afterDeletions: readonly DeploymentSpec[];
  readonly isPruning: boolean;
}

/**
 * Finds the blockers and the deployments that must wait for them. Without pruning, the only conflict
 * considered is a new deployment that needs a blocker's port.
 */
export async function handoverOf(
  client: MusterClient,
  { specs, left, afterDeletions, isPruning }: Facts,
): Promise<Handover> {
  const holders = left.filter(({ desired, replicas }) => desired > 0 || replicas.length > 0);
  const blockersOf = (spec: DeploymentSpec, before?: DeploymentView): readonly DeploymentView[] =>
    holders.filter(
      (holder) =>
        conflictingPorts(spec, before, [holder]).length > 0 ||
        (isPruning && (before === undefined || isStopped(before.spec)) && writeSameVolume(spec, holder.spec)),
    );
  const candidates = specs.filter((spec) => !isStopped(spec) && blockersOf(spec).length > 0);
  const names = new Set(candidates.map(deploymentName));
  const read = async () =>
    (await client.deployments(undefined)).filter((one) => names.has(deploymentName(one)));
  const views =
    names.size === 0
      ? []
      : allKnown(await readAll(read), "Muster cannot determine whether it replaces another deployment");
  const viewOf = (spec: DeploymentSpec) =>
    views.find((view) => deploymentName(view) === deploymentName(spec));
  const blocked = candidates.filter((spec) => blockersOf(spec, viewOf(spec)).length > 0);
  const successors = blocked.filter((spec) => viewOf(spec) === undefined);
  const blockers = new Set(blocked.flatMap((spec) => blockersOf(spec, viewOf(spec))));
  for (const view of isPruning ? left : []) if (blocksConversion(view.spec, specs)) blockers.add(view);
  return {
    blockers: left.filter(
      (view) => blockers.has(view) || afterDeletions.some(({ namespace }) => namespace === view.namespace),
    ),
    successors,
    last: [...new Set([...afterDeletions, ...(isPruning ? blocked : [])])].filter(
      (spec) => !successors.includes(spec),
    ),
  };
}

/** Returns whether the deployment mounts a shared volume as plain while `specs` replicate it, or the reverse. */
function blocksConversion(user: DeploymentSpec, specs: readonly DeploymentSpec[]): boolean {
  return specs.some((spec) => {
    const volume = spec.namespace === user.namespace ? heldVolumeOf(spec) : undefined;
    const former = spec.template.copies === undefined ? "replicated" : "plain";
    return volume !== undefined && mountedSharedVolumesOf(user, former).includes(volume);
  });
}

export function writeSameVolume(a: DeploymentSpec, b: DeploymentSpec): boolean {
  return writableVolumesOf(a).some((volume) => writableVolumesOf(b).includes(volume));
}

/**
 * Returns the shared volumes that a service mounts read-write. An old and a new deployment, such as two
 * database servers, must not write to the same volume at once.
 */
function writableVolumesOf(spec: DeploymentSpec): readonly string[] {
  if (workloadOf(spec).kind === "job") return [];
  return allVolumeMountsOf(spec.template).flatMap((mount) =>
    isSharedMount(mount) && !mount.readOnly ? `${spec.namespace}/${mount.volume}` : [],
  );
}

async function newAmong(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<readonly DeploymentSpec[]> {
  if (specs.length === 0) return [];
  const there = new Set((await client.deployments(undefined)).map(deploymentName));
  return specs.filter((spec) => !there.has(deploymentName(spec)));
}

/**
 * Returns errors for the deployments that are not submitted because their blockers were not pruned.
 * Submitting such a deployment would be unsafe: the fleet checks capacity only after dependencies and data
 * are ready, so the write could be accepted although the deployment can never start.
 */
export function blockedErrors(
  { blockers, successors, last }: Handover,
  { afterDeletions, isPruning }: Facts,
): readonly Error[] {
  return [...successors, ...last].map((spec) => {
    const name = deploymentName(spec);
    const [taken] = conflictingPorts(spec, undefined, blockers);
    if (taken === undefined && afterDeletions.includes(spec)) return overQuotaError(spec);
    if (taken !== undefined && !isPruning) return new OpenQuestion({ kind: "may-give-way", name, ...taken });
    const cause =
      taken === undefined
        ? "it writes to a volume that another deployment still uses"
        : `port ${taken.port} is still used by ${taken.holder}`;
    return new ProblemError({
      code: "unplaceable",
      message: `${name} was not ${successors.includes(spec) ? "created" : "changed"}: ${cause}`,
      next: "fix the errors, then apply again",
    });
  });
}

/**
 * Returns errors for the successors' missing images. A successor cannot be started while its blocker runs, so
 * only its images can be checked before the blocker is deleted.
 */
async function missingImages(
  client: MusterClient,
  { blockers, successors, last }: Handover,
): Promise<readonly Error[]> {
  const known = new Set(blockers.flatMap(({ spec }) => imagesOf(spec.template)));
  const staying = blockers.map(deploymentName).join(", ");
  const refusals: Error[] = [];
  for (const spec of [...successors, ...last]) {
    const tags = tagsToResolve(spec.template, false).filter((tag) => !known.has(tag));
    const resolved = tags.length === 0 ? [] : await client.tags(tags);
    for (const { image, digest, message = "its registry does not respond" } of resolved) {
      if (digest !== undefined || (await client.imagePorts(image, spec.namespace).catch(() => false)))
        continue;
      refusals.push(
        new ProblemError({
          code: "not-found",
          message: `${deploymentName(spec)} did not replace ${staying}: the image ${image} was not found: ${message}`,
          next: `correct the image name, or load the image with -n ${spec.namespace}; if the image exists only on the nodes, first delete ${staying} with muster delete`,
        }),
      );
    }
  }
  return refusals;
}

/** Deletes the blockers, then starts their successors. Changes nothing if any successor is rejected. */
export async function handOver(
  client: MusterClient,
  handover: Handover,
  declare: Declare,
): Promise<SeveralWrites> {
  const { blockers, successors, last } = handover;
  const refusals = await missingImages(client, handover).catch((error: unknown) => [error]);
  if (refusals.length > 0) return { ...nothingWritten, refusals };
  const fresh = [...successors, ...(await newAmong(client, last))];
  const waiting = await writeEach(fresh, (spec) => declare({ ...spec, replicas: 0 }));
  if (waiting.refusals.length > 0) {
    const created = waiting.writes.map(({ key }) => key);
    const undone = waiting.isCutOff
      ? nothingWritten
      : await writeEach(created, (key) => deletion(client, key));
    return { ...waiting, writes: [], refusals: [...waiting.refusals, ...undone.refusals] };
  }
  const deleted = await writeEach(blockers, (view) => deletion(client, view));
  if (deleted.isCutOff) return deleted;
  const started = await writeEach([...successors, ...last], async (spec) => {
    for (const blocker of blockers.filter((one) => writeSameVolume(spec, one.spec)))
      await waitUntilStopped(client, blocker, "apply again once it has stopped");
    return declare(spec);
  });
  return {
    writes: [...started.writes, ...deleted.writes],
    refusals: [...deleted.refusals, ...started.refusals],
    isCutOff: started.isCutOff,
    untried: started.untried,
  };
}
