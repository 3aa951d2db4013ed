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

/** Queries only namespaces in which a spec has a shared volume or a bind mount. */
export async function readExistingSpecs(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<ExistingSpecs> {
  const mounting = specs.filter(
    (spec) => sharedVolumesOf(spec).length > 0 || boundPathsOf(spec.template).length > 0,
  );
  const namespaces = [...new Set(mounting.map(({ namespace }) => namespace))];
  // The order of these writes decides whether a volume is shared with its data, or begins empty.
  const sharing = new Set(specs.filter((spec) => sharedVolumesOf(spec).length > 0).map(deploymentName));
  const read = async () => {
    const listed = await Promise.all(namespaces.map((one) => client.deployments(one)));
    return listed.flat().filter((one) => isKnown(one) || sharing.has(deploymentName(one)));
  };
  const views = allKnown(await readAll(read), "it is not known which volumes it has");
  return new Map(views.map(({ spec }) => [deploymentName(spec), spec]));
}

/**
 * Sorts existing deployments first, so that their volumes become shared before a new deployment mounts them.
 */
export function dataFirst(specs: readonly DeploymentSpec[], there: ExistingSpecs): readonly DeploymentSpec[] {
  const isFirst = (spec: DeploymentSpec): boolean =>
    sharedVolumesOf(spec).length > 0 && there.has(deploymentName(spec));
  return [...specs.filter(isFirst), ...specs.filter((spec) => !isFirst(spec))];
}

/**
 * Returns the missing paths that the deployment does not mount yet. A path already mounted exists on the node
 * where it ran, and an empty directory here would be mistaken for it.
 */
export function pathsToCreate(
  missing: readonly MissingPath[],
  spec: DeploymentSpec,
  there: ExistingSpecs,
): readonly MissingPath[] {
  const before = there.get(deploymentName(spec));
  const known = before === undefined ? [] : boundPathsOf(before.template);
  return missing.filter(({ path }) => !known.includes(path));
}
