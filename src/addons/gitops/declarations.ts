/**
 * Reads the deployments that a git commit declares, and finds the deployments that the commit has removed.
 */
import { normalize } from "node:path";
import { withImagePort } from "../../applying/deployments/image-ports.ts";
import { usageError } from "../../applying/failures.ts";
import { readProjects, type Projects } from "../../applying/projects.ts";
import { refuseUnreadPrune } from "../../applying/prune-guard.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { RunContext, Values } from "../addon.ts";
import type { Key } from "../../applying/kind.ts";
import { managerOf } from "./status.ts";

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
  { self, values, signal }: Pick<RunContext, "self" | "values" | "signal">,
  folder: string,
  onAccess: (path: string) => void = () => {},
): Promise<Projects> {
  const farArchitecture = async (): Promise<string> => (process.arch === "x64" ? "amd64" : process.arch);
  const where = { folder, within: folder, isCheckout: true, namespace: self.namespace };
  const projects = await readProjects(pathsOf(values), { ...where, farArchitecture, onAccess, signal });
  if (projects.specs.length + (projects.kubernetes?.objects.length ?? 0) === 0)
    throw usageError("the repository's files declare no deployment");
  const specs = projects.specs.map((spec) => {
    if (spec.namespace !== self.namespace)
      throw usageError(
        `${deploymentName(spec)} is not in the namespace ${self.namespace}`,
        "install a separate gitops add-on in each namespace",
      );
    refuseOwnName(self, spec);
    return { ...spec, application: self.name };
  });
  return { ...projects, specs };
}

export function refuseOwnName(self: Key, key: Key): void {
  if (key.name === self.name)
    throw usageError(
      `${deploymentName(key)} has the same name as the GitOps add-on`,
      "rename the deployment",
    );
}

/** Throws if `application`, which the deployment or document `name` has now, is another GitOps add-on. */
export function refuseOtherManager(
  self: Key,
  name: string,
  application: string | undefined,
  views: readonly DeploymentView[],
): void {
  const owner = managerOf({ name, spec: { application } }, views);
  if (owner !== undefined && owner.name !== self.name)
    throw usageError(
      `${name} is already managed by the GitOps add-on ${deploymentName(owner)}`,
      "declare it in only one repository",
    );
}

/**
 * For each ingress host without a container port, fills in the port that `apply` would infer. Otherwise the
 * inferred port in the running deployment would look like a difference from the commit.
 */
export async function withHostPorts(
  client: MusterClient,
  projects: Projects,
  isNew: boolean,
): Promise<Projects> {
  const all = await Promise.all(
    projects.specs.map((spec) =>
      withImagePort(client, spec, {
        isFromTraefik: projects.routed.includes(deploymentName(spec)),
        keepsPort: !isNew,
      }),
    ),
  );
  const notes = all
    .flatMap((one) => one.notes)
    .flatMap((note) => (note.kind === "host-port" ? note.reason : []));
  return { ...projects, specs: all.map(({ spec }) => spec), notes: [...projects.notes, ...notes] };
}

/**
 * Returns the managed deployments and documents that the commit no longer declares, for pruning. Throws if
 * one may be missing for another reason, such as a changed `path` parameter or a file that was not read.
 * `sourceBefore` is `sourceOf()` for the last accepted commit.
 */
export function removedFrom(
  { specs, off, coverage, orphans }: Projects & { readonly orphans: readonly Key[] },
  owned: readonly DeploymentView[],
  values: Values,
  sourceBefore: string | undefined,
): readonly Key[] {
  if (values["prune"] === "false") return [];
  const deployments = owned.filter(({ name }) => ![...specs, ...off].some((key) => key.name === name));
  const undeclared = [...deployments, ...orphans];
  const paths = pathsOf(values).map((path) => normalize(`${path}/`));
  const pathsBefore = sourceBefore?.split(" ").slice(2).join(" ").split(",") ?? [];
  const isPathDropped = pathsBefore.some((path) => !paths.includes(normalize(`${path || "."}/`)));
  if (
    sourceBefore !== sourceOf(values) &&
    undeclared.length > 0 &&
    (isPathDropped || deployments.length === owned.length)
  )
    throw usageError(
      `the configured repository, branch and path do not declare ${undeclared.map(({ name }) => name).join(", ")}, which would be deleted`,
      "correct the parameters, or delete these deployments manually",
    );
  refuseUnreadPrune(coverage, undeclared);
  return undeclared;
}
