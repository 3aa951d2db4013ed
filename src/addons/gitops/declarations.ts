/**
 * Reads the deployments that a git commit declares, and finds the deployments that the commit has removed.
 */
import { normalize } from "node:path";
import type { Comparison, Drift } from "../../applying/compare.ts";
import { objectKeys, type Key } from "../../applying/declared.ts";
import { usageFailure } from "../../applying/failures.ts";
import { readProjects, type Projects } from "../../applying/projects.ts";
import { refuseUnreadPrune } from "../../applying/prune-guard.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { RunContext, Values } from "../addon.ts";
import { managerOf } from "../../client/queries/gitops.ts";

export const pathsOf = (values: Values): readonly string[] => (values["path"] ?? ".").split(",");

/**
 * Returns a string that identifies the configured repository, branch and path. Spaces are a safe separator,
 * because URLs and branch names contain none.
 */
export const sourceOf = (values: Values): string =>
  [values["repository"], values["branch"], values["path"]].join(" ");

/**
 * Reads the deployment specs of a commit. Sets each spec's `application` to the add-on's name, which is how
 * the add-on later recognizes the deployments that it manages.
 */
export async function readCommit(
  {
    client,
    self,
    values,
    signal,
  }: Pick<RunContext, "self" | "values" | "signal"> & Partial<Pick<RunContext, "client">>,
  folder: string,
  onAccess: (path: string) => void = () => {},
): Promise<Projects> {
  const farArchitecture = async (): Promise<string> => (process.arch === "x64" ? "amd64" : process.arch);
  const where = {
    folder,
    within: folder,
    isCheckout: true,
    namespace: self.namespace,
    manager: self.name,
    fleet: client && (() => client),
  };
  const projects = await readProjects(pathsOf(values), { ...where, farArchitecture, onAccess, signal });
  if (projects.specs.length + (projects.kubernetes?.objects.length ?? 0) === 0)
    throw usageFailure("the repository's files declare no deployment");
  const objects = objectKeys(projects);
  const foreign = [...projects.specs, ...objects].find(({ namespace }) => namespace !== self.namespace);
  if (foreign !== undefined)
    throw usageFailure(
      `${deploymentName(foreign)} is not in the namespace ${self.namespace}`,
      "install a separate gitops add-on in each namespace",
    );
  if ([...projects.specs, ...objects.filter((one) => one.isWorkload)].some(({ name }) => name === self.name))
    throw usageFailure(
      `${deploymentName(self)} has the same name as the GitOps add-on`,
      "rename the deployment",
    );
  return { ...projects, specs: projects.specs.map((spec) => ({ ...spec, application: self.name })) };
}

/** Throws if a deployment or document belongs to another GitOps add-on. */
export function refuseOtherManager(
  self: Key,
  { name, application }: Drift,
  views: readonly DeploymentView[],
): void {
  const owner = managerOf({ name, spec: { application } }, views);
  if (owner !== undefined && owner.name !== self.name)
    throw usageFailure(
      `${name} is already managed by the GitOps add-on ${deploymentName(owner)}`,
      "declare it in only one repository",
    );
}

/**
 * Returns the managed deployments and documents that the commit no longer declares, for pruning. Throws if
 * one may be missing for another reason, such as a changed `path` parameter or a file that was not read.
 * `sourceBefore` is `sourceOf()` for the last accepted commit.
 */
export function removedFrom(
  { specs, kept, coverage, orphans }: Comparison,
  owned: readonly DeploymentView[],
  values: Values,
  sourceBefore: string | undefined,
): readonly Key[] {
  if (values["prune"] === "false") return [];
  const deployments = owned.filter(({ name }) => ![...specs, ...kept].some((key) => key.name === name));
  const undeclared = [...deployments, ...orphans];
  const paths = pathsOf(values).map((path) => normalize(`${path}/`));
  const pathsBefore = sourceBefore?.split(" ").slice(2).join(" ").split(",") ?? [];
  const isPathDropped = pathsBefore.some((path) => !paths.includes(normalize(`${path || "."}/`)));
  if (
    sourceBefore !== sourceOf(values) &&
    undeclared.length > 0 &&
    (isPathDropped || deployments.length === owned.length)
  )
    throw usageFailure(
      `the configured repository, branch and path do not declare ${undeclared.map(({ name }) => name).join(", ")}, which would be deleted`,
      "correct the parameters, or delete these deployments manually",
    );
  refuseUnreadPrune(coverage, undeclared);
  return undeclared;
}
