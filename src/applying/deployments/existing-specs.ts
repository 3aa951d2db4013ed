/** Reads the existing deployments that affect the volumes and bind mounts of an apply. */
import type { DeploymentName } from "../../model/ids.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { boundPathsOf, sharedVolumesOf } from "../../model/deployment/template.ts";
import { allKnown, isKnown } from "../../model/deployment/listed-deployment.ts";
import { readAll } from "../../client/queries/known-views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { MissingPath } from "../../manifest/compose/volumes/inline-files.ts";

/** The current specs, by deployment name. */
export type ExistingSpecs = ReadonlyMap<DeploymentName, DeploymentSpec>;

/** Queries only namespaces in which a spec has a shared or replicated volume, or a bind mount. */
export async function readExistingSpecs(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<ExistingSpecs> {
  const mounting = specs.filter(
    (spec) =>
      spec.template.copies !== undefined ||
      sharedVolumesOf(spec).length > 0 ||
      boundPathsOf(spec.template).length > 0,
  );
  const namespaces = [...new Set(mounting.map(({ namespace }) => namespace))];
  // The current state of a deployment with a shared volume must be known, because that state determines the
  // order of the writes (see `dataFirst`). The wrong order would leave the volume empty.
  const sharing = new Set(specs.filter((spec) => sharedVolumesOf(spec).length > 0).map(deploymentName));
  const read = async () => {
    const listed = await Promise.all(namespaces.map((one) => client.deployments(one)));
    return listed.flat().filter((one) => isKnown(one) || sharing.has(deploymentName(one)));
  };
  const views = allKnown(await readAll(read), "its volumes cannot be determined");
  return new Map(views.map(({ spec }) => [deploymentName(spec), spec]));
}

/**
 * Moves existing deployments that have shared volumes to the front of the list. An existing volume must
 * become shared before a new deployment mounts it. Otherwise the new deployment would create an empty volume.
 */
export function dataFirst(
  specs: readonly DeploymentSpec[],
  existing: ExistingSpecs,
): readonly DeploymentSpec[] {
  const isFirst = (spec: DeploymentSpec): boolean =>
    sharedVolumesOf(spec).length > 0 && existing.has(deploymentName(spec));
  return [...specs.filter(isFirst), ...specs.filter((spec) => !isFirst(spec))];
}

/**
 * Returns the missing bind mount sources that `apply` should create. Skips paths that the deployment already
 * mounts: their data is on the node where the deployment ran, and an empty directory on this machine could be
 * mounted instead of that data.
 */
export function pathsToCreate(
  missing: readonly MissingPath[],
  spec: DeploymentSpec,
  existing: ExistingSpecs,
): readonly MissingPath[] {
  const before = existing.get(deploymentName(spec));
  const known = before === undefined ? [] : boundPathsOf(before.template);
  return missing.filter(({ path }) => !known.includes(path));
}
