/** What the fleet has of that which is applied. */
import type { DeploymentName } from "../../model/ids.ts";
import { deploymentName, type DeploymentSpec } from "../../model/spec.ts";
import { boundPathsOf, sharedVolumesOf } from "../../model/template.ts";
import { allKnown, isKnown } from "../../model/listed-deployment.ts";
import { readAll } from "../../client/known-views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { MissingPath } from "../../manifest/compose/volumes/brought-files.ts";

/** As they are declared, by their names. */
export type ThereAlready = ReadonlyMap<DeploymentName, DeploymentSpec>;

/** Nobody is asked where nothing depends on it. */
export async function thereAlready(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<ThereAlready> {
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

/** Those that exist come first: what they have had alone is shared before a new one mounts it. */
export function dataFirst(specs: readonly DeploymentSpec[], there: ThereAlready): readonly DeploymentSpec[] {
  const isFirst = (spec: DeploymentSpec): boolean =>
    sharedVolumesOf(spec).length > 0 && there.has(deploymentName(spec));
  return [...specs.filter(isFirst), ...specs.filter((spec) => !isFirst(spec))];
}

/** Without what the deployment mounted before: that is where it ran, and an empty folder here would pass for it. */
export function notMadeYet(
  missing: readonly MissingPath[],
  spec: DeploymentSpec,
  there: ThereAlready,
): readonly MissingPath[] {
  const before = there.get(deploymentName(spec));
  const known = before === undefined ? [] : boundPathsOf(before.template);
  return missing.filter(({ path }) => !known.includes(path));
}
