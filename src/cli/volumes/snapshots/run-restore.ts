/** Runs a restore for a command: shows its progress and its result, and waits for the data's users. */
import { waitForUsers } from "../../../client/waiting/restored-users.ts";
import { joined } from "../../../format/counting.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { formatData, type RestoreRequest, type SnapshotOperation } from "../../../model/storage/snapshot.ts";
import { outdateJobs } from "../../../applying/deployments/outdated-jobs.ts";
import { historyTimeoutMs } from "../../../applying/releases/history.ts";
import { noteOutdatedJobs } from "../outdated-jobs-note.ts";
import { omittedPlacesOf } from "../../../client/queries/omitted-places.ts";
import { formatVolumes } from "../omitted-data.ts";
import { show } from "../../root.ts";
import { waitWithProgress } from "../../deployments/wait-with-progress.ts";
import { resultOf, runOperation, type Invocation } from "./progress.ts";

/** Runs the restore, and has the next apply repeat the migrations that ran on the replaced data. */
export async function restoreData(
  invocation: Invocation,
  request: RestoreRequest,
  retrying = (begin: () => Promise<SnapshotOperation>): Promise<SnapshotOperation> => begin(),
): Promise<SnapshotOperation> {
  const done = await runOperation(invocation, async (client) => {
    const operation = await retrying(() => client.snapshots.restore(request));
    // The restore continues if this command is killed.
    await outdateJobs(client.withTimeout(historyTimeoutMs), request.into).catch(() => {});
    return operation;
  });
  await noteOutdatedJobs(invocation, request.into);
  return done;
}

/** Prints the result before it waits for the deployments, so that the user can undo a restore that breaks them. */
export async function runRestore(
  invocation: Invocation,
  request: RestoreRequest,
  source: string,
  verb: "restored" | "cloned" = "restored",
  onRestored?: () => Promise<void>,
  damagedFiles: readonly string[] = [],
): Promise<void> {
  const { client, context, flags } = invocation;
  const before = await client.deployments(request.into.namespace);
  const done = await restoreData(invocation, request);
  await onRestored?.();
  const result = done.name === undefined ? undefined : await resultOf(client, done);
  const replaced = result?.argument;
  const undo = formatUndo(result && undoArgument(result, before), request);
  await show(
    context,
    flags,
    { source, replaced, ...done, ...(damagedFiles.length > 0 && { damagedFiles }) },
    () =>
      `${formatData(done.of)} on ${done.nodeName}: ${verb} from ${source}${formatDamage(damagedFiles)}\n${undo}`,
  );
  await awaitUsers(invocation, [done], before);
}

/** Names the volumes if a restore would refuse the name of their deployment. */
function undoArgument(
  { snapshot, argument }: Awaited<ReturnType<typeof resultOf>>,
  views: readonly ListedDeployment[],
): string {
  const view = views.filter(isKnown).find(({ name }) => name === snapshot?.of.name);
  if (snapshot === undefined || view === undefined || omittedPlacesOf(view).length === 0) return argument;
  return `${formatVolumes({ namespace: view.namespace, name: view.name }, snapshot.volumes)}@${snapshot.id}`;
}

/** Returns the lines about `replaced`, the snapshot with the former data. */
export function formatUndo(
  replaced: string | undefined,
  { forgetLost }: Pick<RestoreRequest, "forgetLost">,
): string {
  if (replaced === undefined) return "";
  // A restore of lost data replaces only what the disk had instead, which is usually nothing.
  return forgetLost === true
    ? `the snapshot ${replaced} has the files that were on the disk, and no lost data\n`
    : `the replaced data is the snapshot ${replaced}\nto undo this, run: muster volume restore ${replaced}\n`;
}

export function formatDamage({ length }: readonly string[] = []): string {
  return length === 0 ? "" : `, without ${length} damaged ${length === 1 ? "file" : "files"}`;
}

/** `before` is the namespace before the restores. */
export async function awaitUsers(
  invocation: Invocation,
  restores: readonly SnapshotOperation[],
  before: readonly ListedDeployment[],
): Promise<void> {
  const { client, context, flags } = invocation;
  const running: string[] = [];
  for (const done of restores) {
    const users = await waitWithProgress(context, flags.timeout, (wait) =>
      waitForUsers(client, done, before, wait),
    );
    running.push(...users.filter((name) => !running.includes(name)));
  }
  if (flags.json !== true && running.length > 0) await context.console.write(`${joined(running)}: running\n`);
}
