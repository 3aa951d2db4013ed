/** Reads and removes the release histories of applications. */
import type { MusterClient } from "../../client/muster-client.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import {
  isReleaseHistory,
  outdatedRunsName,
  releasesPrefix,
  type ApplicationKey,
  type Release,
  type ReleaseChange,
} from "../../model/deployment/release.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { expectedVersions, readProgress } from "./progress.ts";
import { readHistory, undoneBy, type ChangedDeployment, type History } from "./stored.ts";
import type { Key } from "../declared.ts";
import { dropReplacedRuns } from "../deployments/outdated-jobs.ts";

/** How long an unavailable history may delay a command that also works without it. */
export const historyTimeoutMs = 10_000;

/** Returns the releases, oldest first, without waiting for a rollout. Viewers may call this. */
export async function readReleases(client: MusterClient, key: ApplicationKey): Promise<readonly Release[]> {
  const history = await withCurrentOutcome(client, key, (await readHistory(client, key)).history);
  return history.map(
    ({
      deployments,
      objects,
      source: _source,
      selection: _selection,
      byEditor: _by,
      isAtomic: _is,
      cannotStart: _cannot,
      ...release
    }) => ({
      ...release,
      undoneBy: undoneBy(history, release),
      changed: [...deployments, ...objects].map(({ name }) => name),
      changes: [...deployments, ...objects.map((one) => ({ ...one, fields: one.before?.fields }))].map(
        changeOf,
      ),
    }),
  );
}

function changeOf(entry: Omit<ChangedDeployment, "before">): ReleaseChange {
  const { name, isCreated, isPruned, isNewVersion, templateHash, fields = [] } = entry;
  const action = isPruned === true ? "delete" : isCreated === true ? "create" : "change";
  return {
    name,
    action,
    fields: action === "change" ? fields : [],
    ...(isNewVersion === true && { templateHash }),
  };
}

/** Returns the releases of a deployment's application, or none if they are unavailable. */
export async function releasesOfDeployment(
  client: MusterClient,
  { namespace, application }: DeploymentSpec,
): Promise<readonly Release[]> {
  if (application === undefined) return [];
  return readReleases(client.withTimeout(historyTimeoutMs), { namespace, application }).catch(() => []);
}

/** `apply` may exit before its rollout ends, so the outcome of the last release comes from its deployments. */
export async function withCurrentOutcome(
  client: MusterClient,
  { namespace }: ApplicationKey,
  history: History,
  { isFinal = false } = {},
): Promise<History> {
  const last = history.at(-1);
  const isUndo = last?.undoTo !== undefined;
  // GitOps or a user may still revert an undo that has succeeded.
  const isCompletedUndo = last?.outcome === "succeeded" && isUndo;
  if (last?.outcome !== "in-progress" && !isCompletedUndo) return history;
  const versions = expectedVersions(namespace, last).map((one) =>
    isFinal && !isUndo ? { ...one, skipsWatch: true, isFinal } : one,
  );
  const progress = await readProgress(client, versions, Date.now() - last.atMs).catch(ignoreRefusal);
  // The image of an undo has run before, and may be on a node that is down.
  if (progress?.startFailure !== undefined && !isUndo)
    return history.with(-1, { ...last, outcome: "failed", cause: progress.startFailure, cannotStart: true });
  const { outcome, cause } = progress ?? last;
  return isCompletedUndo && outcome !== "replaced" ? history : history.with(-1, { ...last, outcome, cause });
}

/** Returns false only if the application certainly has no deployment. */
export async function hasDeployments(
  client: MusterClient,
  { namespace, application }: ApplicationKey,
): Promise<boolean> {
  const listed = await client.deployments(namespace, { complete: true }).catch(ignoreRefusal);
  return (
    listed?.some(
      (one) => one.status === "active" && (!isKnown(one) || one.spec.application === application),
    ) ?? true
  );
}

/** Removes the histories of applications that have no deployment left. If that fails, the next installation does it. */
export async function removeUnusedHistories(client: MusterClient, deleted: readonly Key[]): Promise<void> {
  const namespaces = [...new Set(deleted.map(({ namespace }) => namespace))];
  await Promise.allSettled(
    namespaces.map((one) => removeUnusedIn(client.withTimeout(historyTimeoutMs), one)),
  );
}

async function removeUnusedIn(client: MusterClient, namespace: string): Promise<void> {
  const documents = await client.documents.list(namespace);
  if (documents.some(({ name }) => name === outdatedRunsName)) await dropReplacedRuns(client, namespace);
  for (const view of documents.filter(isReleaseHistory))
    if (!(await hasDeployments(client, { namespace, application: view.name.slice(releasesPrefix.length) })))
      await client.documents.delete(view, { ifMatch: view.etag });
}
