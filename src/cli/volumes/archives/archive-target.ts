/** Finds the one volume that an import fills, or an export reads. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { isKnown, unknownProblem } from "../../../model/deployment/listed-deployment.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { formatData, type DataRef } from "../../../model/storage/snapshot.ts";
import { keptVolumesOf } from "../../../model/storage/volumes.ts";
import { usageFailure } from "../../terminal/failure.ts";
import type { Candidate } from "../data-name.ts";
import { findDeployment, keyOf, refuseOtherKinds, resolveName } from "../volume-target.ts";

export interface ArchiveTarget {
  readonly data: DataRef;
  /** The volume's name in a snapshot of `data`. */
  readonly volume: string;
}

export const volumeHelp =
  "[NAMESPACE/]volume:NAME, [NAMESPACE/]DEPLOYMENT/VOLUME, or a deployment with one volume";

/** A shared volume need not exist. With x-muster-copies, its name may stand for the volume of one deployment. */
export async function findTarget(
  client: MusterClient,
  candidates: readonly [Candidate, ...Candidate[]],
): Promise<ArchiveTarget> {
  const named = await resolveName(client, candidates);
  const { data, deployment, leftOverOn } = named;
  const { namespace, name } = data;
  if (leftOverOn === undefined || name !== undefined)
    refuseOtherKinds(named, "Muster cannot import or export it");
  if (name === undefined) return { data, volume: data.volume ?? "" };
  if (deployment === undefined)
    throw new ProblemError({
      code: "not-found",
      message: `there is no deployment or shared volume ${namespace}/${name}`,
      next: `before the first apply, name a Compose volume or another shared volume as ${namespace}/volume:NAME, and a manifest's own volume as ${namespace}/${name}/VOLUME`,
    });
  if (!isKnown(deployment)) throw new ProblemError(unknownProblem(deployment, "its volumes are not known"));
  const uses = keptVolumesOf(deployment.spec).filter(
    (use) => (use.name ?? name) === name && (named.volumes?.includes(use.volume) ?? true),
  );
  const [use, another] = uses;
  if (use === undefined)
    throw usageFailure(`${formatData(data)} has no volume`, "muster volume ls lists the volumes");
  if (another !== undefined) {
    const suffix = data.replica === undefined ? "" : `.${data.replica}`;
    throw severalVolumes(
      formatData(data),
      uses.map(({ volume }) => `${namespace}/${name}/${volume}${suffix}`),
    );
  }
  const { volume } = use;
  // A deployment's copies contain all volumes that it stores, even those that are marked as shared.
  const isShared = use.name === undefined && !(use.stores && use.storage === "replicated");
  return { data: isShared ? { namespace, volume } : data, volume };
}

/** Like `findTarget`, but `NAMESPACE/DEPLOYMENT/VOLUME` may name the own volume of a deployment that does not exist yet. */
export async function findImportTarget(
  client: MusterClient,
  candidates: readonly [Candidate, ...Candidate[]],
): Promise<ArchiveTarget> {
  const [{ data, volumes: [volume, ...others] = [] }] = candidates;
  const isFuture =
    volume !== undefined &&
    others.length === 0 &&
    data.replica === undefined &&
    (await findDeployment(client, keyOf(data))) === undefined;
  return isFuture ? { data, volume } : findTarget(client, candidates);
}

export function severalVolumes(subject: string, choices: readonly string[]): Error {
  return usageFailure(
    `${subject} has several volumes, and an archive holds one`,
    `name one of them: ${choices.join(", ")}`,
  );
}

/** Returns `shop/volume:db` or `shop/db/data`. */
export function formatTarget({ data, volume }: ArchiveTarget): string {
  const { namespace, name, replica = 0 } = data;
  return name === undefined
    ? formatData(data)
    : `${namespace}/${name}/${volume}${replica === 0 ? "" : `.${replica}`}`;
}
