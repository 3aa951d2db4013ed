/** Decides whether `rollout history` or `rollout undo` means a deployment or an application. */
import { readHistory } from "../../../applying/releases/stored.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import type { ApplicationKey } from "../../../model/deployment/release.ts";
import { hasCode, ignoreNotFound, ignoreRefusal } from "../../../model/problems/problem.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { deploymentTarget } from "../../terminal/target.ts";
import { folderProject } from "../folder-project.ts";

interface Choice {
  readonly names: readonly string[];
  readonly application?: string;
  /** Other commands have `--all`, so users try it here. */
  readonly all?: true;
  readonly json?: true;
  readonly namespace: string;
  readonly explicitNamespace: string | undefined;
}

async function hasReleases(client: MusterClient, key: ApplicationKey): Promise<boolean> {
  return readHistory(client, key).then(
    ({ etag }) => etag !== undefined,
    // A history without a leader or with invalid content exists, and the command then reports that error.
    (error: unknown) => hasCode(error, "no-steward", "conflict") || (ignoreRefusal(error) ?? false),
  );
}

/** An application has no releases after a fleet restore, or if an earlier Muster has applied it. */
async function hasDeployments(
  client: MusterClient,
  { namespace, application }: ApplicationKey,
): Promise<boolean> {
  const listed = (await client.deployments(namespace).catch(ignoreRefusal)) ?? [];
  return listed.filter(isKnown).some(({ spec }) => spec.application === application);
}

/** Returns the application, or the name of the deployment. */
export async function rolloutTarget(
  context: CliContext,
  client: MusterClient,
  choice: Choice,
): Promise<ApplicationKey | string> {
  const { names, application, explicitNamespace } = choice;
  const [name = application] = names;
  const usage = usageFailure(
    "name one deployment or one application",
    "--application NAME covers all deployments of an application; in the directory of a Compose file, omit the name",
  );
  if (names.length > (application === undefined && choice.all !== true ? 1 : 0)) throw usage;
  if (name === undefined) {
    const project = folderProject(context);
    if (project === undefined) throw usage;
    return { namespace: explicitNamespace ?? project, application: project };
  }
  const key = deploymentTarget(name, choice.namespace);
  // The caller's role may exclude the default namespace.
  const ignoreAbsent = (error: unknown) => (hasCode(error, "forbidden") ? undefined : ignoreNotFound(error));
  if (application === undefined && (await client.find(key).catch(ignoreAbsent)) !== undefined) {
    const namesake = { namespace: key.namespace, application: key.name };
    if (choice.json !== true && (await hasReleases(client, namesake)))
      await context.console.writeError(
        `note: ${name} means the deployment; for the whole application, use --application ${key.name} -n ${key.namespace}\n`,
      );
    return name;
  }
  // A Compose project is in the namespace of its own name, unless the user chose another.
  const isDefault = explicitNamespace === undefined && !name.includes("/");
  const namespaces = isDefault ? [key.namespace, key.name] : [key.namespace];
  for (const exists of [hasReleases, hasDeployments])
    for (const namespace of namespaces) {
      const found = { namespace, application: key.name };
      if (await exists(client, found)) return found;
    }
  return application === undefined ? name : { namespace: key.namespace, application: key.name };
}
