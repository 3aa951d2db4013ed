/** The notes of `stop`, `restart`, `delete -f` and `run --from`, where these commands differ from those of Docker Compose. */
import type { Declared, Key } from "../../applying/declared.ts";
import { findOrphans } from "../../applying/deployments/orphans.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { anonymousMountsOf } from "../../manifest/compose/volumes/anonymous-volumes.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { hasCode, ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { CliContext } from "../terminal/console.ts";
import { readFolder } from "./project-edits.ts";

/** Returns whether the working directory's Compose project has the service. */
async function isInFolder(context: CliContext, key: Key): Promise<boolean> {
  try {
    return (await readFolder(context, [key])).composed?.specs.some(({ name }) => name === key.name) === true;
  } catch (error) {
    if (error instanceof ProblemError || error instanceof CommandFailure) return false;
    throw error;
  }
}

/** Returns whether an application's service is among the views. Docker would keep such a container's files. */
export function hasRunningService(views: readonly DeploymentView[]): boolean {
  return views.some(
    ({ spec }) => spec.application !== undefined && !isStopped(spec) && workloadOf(spec).kind !== "job",
  );
}

/** Returns the notes for `run --from`. Throws if the source does not exist. */
export async function oneOffNotes(
  context: CliContext,
  client: MusterClient,
  source: Key,
): Promise<readonly string[]> {
  const view = await client.inspect(source).catch(async (error: unknown) => {
    if (!hasCode(error, "not-found") || !(await isInFolder(context, source))) throw error;
    throw new ProblemError({
      code: "not-found",
      message: `there is no deployment ${deploymentName(source)}, and --from needs one`,
      next: `muster apply ${source.name} -n ${source.namespace} deploys the service; with scale: 0 in the file, it is not started`,
    });
  });
  const name = deploymentName(view);
  const dependencies = await Promise.all(
    Object.entries(view.spec.after ?? {}).flatMap(([other, condition]) => {
      const [namespace = "", dependency = ""] = other.split("/");
      return condition === "ended"
        ? []
        : client.inspect({ namespace, name: dependency }).catch(ignoreRefusal);
    }),
  );
  const anonymous = view.spec.application === undefined ? [] : anonymousMountsOf(view.spec.template);
  return [
    ...dependencies.flatMap((one) =>
      one !== undefined && isStopped(one.spec)
        ? `${name} depends on ${deploymentName(one)}, which is stopped, and a one-off run does not start it; muster scale ${deploymentName(one)} 1 does`
        : [],
    ),
    ...anonymous.map(({ target }) => `the run shares the anonymous volume at ${target} with ${name}`),
  ];
}

/** Returns the notes for `delete -f`, which reads no override file, unlike `docker compose down`. */
export async function keptServiceNotes(client: MusterClient, declared: Declared): Promise<readonly string[]> {
  const orphans = (await findOrphans(client, declared, false).catch(ignoreRefusal)) ?? [];
  return orphans
    .filter((one) => !isHolder(one))
    .map((one) => `${deploymentName(one)} belongs to the project but is not in these files, so it is kept`);
}
