/** The notes of `stop`, `restart`, `delete -f` and `run --from`, where these commands differ from those of Docker Compose. */
import type { Declared, Key } from "../../applying/declared.ts";
import { findOrphans } from "../../applying/deployments/orphans.ts";
import { asDeclared } from "../../applying/deployments/plan.ts";
import { defaultComposeFiles } from "../../applying/files.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { anonymousMountsOf } from "../../manifest/compose/volumes/anonymous-volumes.ts";
import { differences } from "../../manifest/differences.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { hasCode, ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { shortList } from "../../model/short-list.ts";
import { withHeldVolumes } from "../../model/storage/held-mounts.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { CliContext } from "../terminal/console.ts";
import { readFiles } from "./apply/file-flags.ts";

const fieldsMax = 3;

/** Returns the services of the working directory's Compose project, as `apply -n NAMESPACE` would read them. */
async function servicesInFolder(
  context: CliContext,
  keys: readonly Key[],
): Promise<readonly DeploymentSpec[]> {
  const namespace = keys[0]?.namespace;
  const options = { env: context.env, signal: context.console.interrupted };
  if (namespace === undefined || defaultComposeFiles(options).length === 0) return [];
  const names = keys.map(({ name }) => name);
  try {
    const flags = { file: [], envFile: [], profile: [], names, json: true, build: true } as const;
    return (await readFiles(flags, namespace, context)).composed?.specs ?? [];
  } catch (error) {
    // A broken file must not prevent a command that does not need it.
    if (error instanceof ProblemError || error instanceof CommandFailure) return [];
    throw error;
  }
}

/**
 * Returns a note for each deployment whose containers differ from those in the working directory's Compose project.
 * `docker compose run` reads the file, and `docker compose restart` the mounted files, whereas Muster uses the
 * deployed version.
 */
export async function unappliedEditNotes(
  context: CliContext,
  client: MusterClient,
  views: readonly DeploymentView[],
): Promise<readonly string[]> {
  const members = views.filter(({ spec }) => spec.application !== undefined);
  const services = await servicesInFolder(context, members);
  const notes: string[] = [];
  for (const { name, spec } of members) {
    const written = services.find((one) => one.name === name && one.application === spec.application);
    const sealed = written && (await asDeclared(client, written).catch(ignoreRefusal));
    if (sealed === undefined) continue;
    const edited = { ...spec, template: { ...spec.template, containers: sealed.template.containers } };
    // `apply` rewrites the mounts of replicated volumes, and `--build` sets `pull`.
    const paths = differences(withHeldVolumes(spec, new Set()), withHeldVolumes(edited, new Set()))
      .map(({ path }) => path)
      .filter((path) => path !== "pull");
    if (paths.length > 0)
      notes.push(
        `${deploymentName(spec)}: this command uses the deployed version, which differs from the Compose project in this folder (${shortList(paths, fieldsMax)}); an edit takes effect with muster apply ${name} -n ${spec.namespace}`,
      );
  }
  return notes;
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
    const services = hasCode(error, "not-found") ? await servicesInFolder(context, [source]) : [];
    if (!services.some(({ name }) => name === source.name)) throw error;
    throw new ProblemError({
      code: "not-found",
      message: `there is no deployment ${deploymentName(source)}, and --from does not read the Compose file`,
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
    ...(await unappliedEditNotes(context, client, [view])),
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
