/**
 * The `--all` flag, which applies a command to every deployment of a namespace, such as those of a Compose
 * project.
 */
import { ProblemError } from "../../model/problems/problem.ts";
import type { ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { readAll } from "../../client/queries/known-views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { usageFailure } from "../terminal/failure.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";

export const allOption = ["--all", "select all deployments of the namespace instead of one name"] as const;

/**
 * Returns the name, or undefined for `--all`. Throws if neither is given, so that a forgotten name never
 * selects all deployments.
 */
export function nameUnlessAll(
  name: string | undefined,
  { all, namespace }: { readonly all?: true | undefined; readonly namespace: string },
): string | undefined {
  if (name !== undefined && all === true)
    throw usageFailure(
      `--all cannot be used with a name: it selects every deployment of the namespace ${namespace}`,
      "-n selects another namespace",
    );
  if (name === undefined && all !== true)
    throw usageFailure("missing required argument 'name'", "name a deployment, or select all with --all");
  return name;
}

/** Returns the deployments of the namespace, sorted by name, and then any holders. Throws if there are none. */
export async function allOf(
  client: MusterClient,
  namespace: string,
  { withHolders = false } = {},
): Promise<readonly ListedDeployment[]> {
  const views = (await readAll(() => client.deployments(namespace))).filter(
    (one) => withHolders || !isHolder(one),
  );
  if (views.length > 0)
    return views.toSorted((a, b) => Number(isHolder(a)) - Number(isHolder(b)) || (a.name < b.name ? -1 : 1));
  const members = (await client.nodes({ scope: "view" })).filter(({ status }) => status !== "left");
  const away = members.filter(({ status }) => status !== "alive").length;
  if (2 * away > members.length)
    throw new ProblemError({
      code: "no-quorum",
      message: `no deployment was found in the namespace ${namespace}, but the list may be incomplete: ${away} of ${members.length} machines ${away === 1 ? "is" : "are"} unreachable`,
      next: "muster nodes shows which machines are down; run the command again when they are reachable",
    });
  throw new ProblemError({
    code: "not-found",
    message: `there is no deployment in the namespace ${namespace}`,
    next: "muster namespace ls lists the namespaces; -n selects one",
  });
}
