/** Detects the restores and clones that retention must wait for. The CLIs of all releases are detected alike. */
import type { MusterClient } from "../../client/muster-client.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { snapshotMountsOf } from "../../model/storage/snapshot-mount.ts";
import { isFinished } from "../../model/storage/snapshot.ts";
import type { DeploymentView } from "../../model/views.ts";

/** Interrupts retention, which a later round repeats. */
export class RestoreInProgress extends Error {}

/**
 * Returns whether a command downloads from the repository, into any namespace. A download is an import that a run of
 * restic fills. The import outlasts a killed command, but the run ends with it.
 */
export async function isDownloading(
  client: Pick<MusterClient, "snapshots" | "deployments" | "nodes">,
  namespace: string,
  repository: string | undefined,
): Promise<boolean> {
  const { operations } = await client.snapshots.list({});
  const imports = operations.filter((one) => one.kind === "import" && !isFinished(one));
  const namespaces = new Set([namespace, ...imports.map((one) => one.namespace)]);
  const listed = await Promise.all([...namespaces].map((one) => client.deployments(one)));
  const runs = listed
    .flat()
    .filter(isKnown)
    .filter((view) => view.status === "active" && filledBy(view).length > 0);
  const isReading = ({ spec, replicas }: DeploymentView): boolean =>
    mainContainer(spec.template).env["RESTIC_REPOSITORY"] === repository &&
    replicas.every(({ phase }) => phase !== "completed");
  // An import without a run is about to get one.
  if (imports.some(({ id }) => runs.filter((run) => filledBy(run).includes(id)).every(isReading)))
    return true;
  // A busy node may have missed the query for imports.
  for (const { node, phase } of runs.filter(isReading).flatMap(({ replicas }) => replicas)) {
    const { status } = (await client.nodes({ node })).find(({ id }) => id === node) ?? {};
    if (phase === "running" && (status === "alive" || status === "suspect")) return true;
  }
  return false;
}

function filledBy({ spec }: DeploymentView): readonly string[] {
  return snapshotMountsOf(spec.template).flatMap(({ readOnly, snapshot }) => (readOnly ? [] : snapshot));
}
