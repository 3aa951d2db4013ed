/** `muster delete --all --volumes`: removes a namespace's deployments with all their data. */
import { requireRole } from "../../../applying/deployments/permission-check.ts";
import {
  dataOf,
  findElsewhere,
  namesOf,
  type DataNames,
  readDeletion,
  unfinishedDeletionName,
  type UnfinishedDeletion,
} from "../../../applying/volumes/unfinished.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { isBackupAddOn } from "../../../client/queries/backup-status.ts";
import { findEndedBackups } from "../../../client/queries/ended-backups.ts";
import { formatPlace, omittedPlacesOf } from "../../../client/queries/omitted-places.ts";
import { sleep } from "../../../client/sleep.ts";
import { waitUntilGone } from "../../../client/waiting/wait.ts";
import { addBackupCommand } from "../../../format/backup-advice.ts";
import { joined } from "../../../format/counting.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { shortId } from "../../../model/ids.ts";
import { systemNamespace } from "../../../model/permissions/caller.ts";
import { hasCode, ignoreRefusal, ProblemError } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { waitWithProgress } from "../../deployments/wait-with-progress.ts";
import { show } from "../../root.ts";
import { requireConfirmation } from "../../terminal/confirm.ts";
import { SeveralFailures, usageFailure } from "../../terminal/failure.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { formatItem, listContents, listers, type Item } from "./contents.ts";
import { readVolumeList } from "./volume-list.ts";

const retryMs = 250;
const whenBack = "when that machine is back; if it is lost for good, first run muster node forget";

export async function deleteNamespace(
  invocation: Invocation,
  { namespace, yes }: { readonly namespace: string; readonly yes?: true },
): Promise<void> {
  const { client, context, flags } = invocation;
  if (namespace === systemNamespace)
    throw usageFailure(
      `--volumes does not apply to the namespace ${systemNamespace}, which has the fleet's add-ons and certificates`,
      "muster remove NAME --data removes one add-on with its data",
    );
  const { items, unreachable } = await listContents(client, namespace);
  await refuseForbidden(client, namespace, items);
  const deployments = await client.deployments(namespace);
  refuseDrivers(namespace, deployments);
  const kept = keptNotes(deployments);
  const warnings = await backupWarnings(client, namespace, deployments);
  await printNotes(context, flags, kept);
  const earlier = await readDeletion(client, namespace);
  const hasWork = items.length + unreachable.length > 0 || earlier !== undefined;
  const warningLines = warnings.map((warning) => `warning: ${sanitize(warning)}`);
  if (yes !== true && hasWork) {
    const list = [
      ...items.flatMap((item) => (item.isInternal === true ? [] : sanitize(formatItem(item)))),
      ...unreachable.map((node) => `any data on ${node}, which does not respond`),
    ].map((line) => `  ${line}`);
    const question = [`this would permanently delete the namespace ${namespace}:`, ...list, ...warningLines];
    await requireConfirmation(context.console, question.join("\n"));
  } else if (flags.json !== true)
    for (const line of warningLines) await context.console.writeError(`${line}\n`);
  const removed: Item[] = [];
  const onRemoved = async (item: Item): Promise<void> => {
    if (item.isInternal === true) return;
    removed.push(item);
    if (flags.json !== true)
      await show(context, flags, item, () => `${sanitize(formatItem(item))}: deleted\n`);
  };
  const data = namesOf([
    ...(earlier?.data ?? []),
    ...(await readVolumeList(client, namespace)),
    ...deployments.filter(isKnown).flatMap(({ spec }) => dataOf(spec)),
  ]);
  if (hasWork) {
    await removeMarked(invocation, namespace, data, () =>
      removeAll(invocation, namespace, unreachable.length === 0, onRemoved),
    );
  }
  await client.documents.delete({ namespace, name: unfinishedDeletionName });
  const deleted = removed.map(({ kind, name, node }) => ({ kind, name, node }));
  const notes = [...kept, ...warnings];
  const outcome = removed.length === 0 ? "has nothing to delete" : "is deleted";
  await show(
    context,
    flags,
    { namespace, deleted, unreachable: [], notes },
    () => `the namespace ${namespace} ${outcome}\n`,
  );
}

/** Runs `remove`, which returns its errors, while a document marks the namespace. Throws if anything may be left. */
async function removeMarked(
  { client }: Invocation,
  namespace: string,
  data: DataNames,
  remove: () => Promise<readonly unknown[]>,
): Promise<void> {
  const mark = (deletion: UnfinishedDeletion): Promise<unknown> =>
    client.documents.put({ namespace, name: unfinishedDeletionName, content: JSON.stringify(deletion) });
  await mark({ data });
  const failures = await remove();
  const { items, unreachable, responded } = await listContents(client, namespace);
  const cleared = responded.map(shortId);
  const refs = data.map((one) => ({ namespace, ...one }));
  const remains =
    items.length > 0 ? undefined : await findElsewhere(client, refs, cleared).catch(ignoreRefusal);
  const left = remains?.map((one) => `the data of ${one}`) ?? items.map((item) => `the ${formatItem(item)}`);
  if (left.length + unreachable.length === 0) return;
  if (remains !== undefined) await mark({ data, cleared });
  const facts = [
    ...(unreachable.length === 0
      ? []
      : [`no response from ${joined(unreachable)}, which may have old volumes or snapshots`]),
    ...(left.length === 0 ? [] : [`it still has ${joined(left)}`]),
  ];
  throw new SeveralFailures([
    ...failures,
    new CommandFailure({
      code: "failed",
      message: `the namespace ${namespace} is not completely deleted: ${facts.join("; ")}`,
      next: `run the command again${unreachable.length === 0 && remains === undefined ? "" : ` ${whenBack}`}`,
    }),
  ]);
}

/** The agent would refuse too, but only after a part of the namespace is gone. */
async function refuseForbidden(
  client: MusterClient,
  namespace: string,
  items: readonly Item[],
): Promise<void> {
  const { role } = await requireRole(client, "editor", "deleting a namespace");
  const reason = items.find(({ editorProblem }) => role !== "operator" && editorProblem)?.editorProblem
    ?.message;
  if (reason !== undefined)
    throw new ProblemError({
      code: "forbidden",
      message: `nothing in the namespace ${namespace} was deleted: ${reason}`,
      next: "ask an operator",
    });
}

/** Without its driver, no CSI volume of any namespace can be removed. */
function refuseDrivers(namespace: string, listed: readonly ListedDeployment[]): void {
  const driver = listed
    .filter(isKnown)
    .find(({ status, spec }) => status === "active" && spec.template.csi !== undefined);
  if (driver !== undefined)
    throw new ProblemError({
      code: "conflict",
      message: `nothing in the namespace ${namespace} was deleted: ${driver.name} is a CSI driver, which the volumes of any namespace may need`,
      next: `remove its volumes with muster volume rm, and then run muster delete ${namespace}/${driver.name}`,
    });
}

/** Names the data that stays. */
function keptNotes(listed: readonly ListedDeployment[]): readonly string[] {
  const places = listed
    .filter(isKnown)
    .flatMap(omittedPlacesOf)
    .filter((place) => place.kind === "bind" || (place.kind === "external" && place.storage === "network"));
  return places.map((place) => `not deleted: ${formatPlace(place)}`);
}

/** The password of a backup repository is a secret of the namespace. */
async function backupWarnings(
  client: MusterClient,
  namespace: string,
  listed: readonly ListedDeployment[],
): Promise<readonly string[]> {
  const ended = await findEndedBackups(client, await client.stores.list(namespace), listed);
  const addOns = [
    ...listed
      .filter(isKnown)
      .filter(isBackupAddOn)
      .map((view) => ({ addOn: view, words: mainContainer(view.spec.template).command })),
    ...ended.flatMap(({ addOn, hasRepository, arguments: words = ["repository=ADDRESS"] }) =>
      hasRepository ? { addOn, words } : [],
    ),
  ];
  return addOns.flatMap(({ addOn, words = [] }) => {
    const repository = words.find((word) => word.startsWith("repository="));
    if (repository === undefined) return [];
    const command = addBackupCommand(addOn, [repository, "password=@FILE"]);
    return `the off-site backups remain, but their password is deleted with the namespace, and nobody can read them without your own copy of it; to use them again, run ${command}`;
  });
}

/** Returns the errors. A deployment that cannot be deleted keeps all data, and a volume keeps the secrets. */
async function removeAll(
  invocation: Invocation,
  namespace: string,
  canWait: boolean,
  onRemoved: (item: Item) => Promise<void>,
): Promise<readonly unknown[]> {
  const { client, context, flags } = invocation;
  for (const list of listers) {
    const writes: Awaited<ReturnType<Item["remove"]>>[] = [];
    const errors = await removeEach(invocation, (await list(client, namespace)).items, async (item) => {
      writes.push(await item.remove());
      await onRemoved(item);
    });
    // The request for a large volume times out while its node deletes the files.
    if (errors.length > 0 && (await list(client, namespace)).items.length > 0) return errors;
    // A machine that is off never confirms the stop of its replicas.
    for (const write of canWait ? writes : [])
      if (write !== undefined)
        await waitWithProgress(context, flags.timeout, (wait) =>
          waitUntilGone(client, write.key, write.response, wait),
        );
  }
  return [];
}

/**
 * Returns the errors. Retries, because a node refuses while a container stops or an operation ends, and removes the
 * copies of a volume only in their order.
 */
async function removeEach(
  { context, flags }: Invocation,
  items: readonly Item[],
  remove: (item: Item) => Promise<void>,
): Promise<readonly unknown[]> {
  let [left, progressedAt] = [items, performance.now()];
  for (;;) {
    const refused = new Map<Item, ProblemError>();
    for (const item of left)
      await remove(item).catch((error: unknown) => {
        if (!(error instanceof ProblemError)) throw error;
        if (error.problem.code !== "not-found") refused.set(item, error);
      });
    if (refused.size < left.length) progressedAt = performance.now();
    const errors = [...refused.values()];
    const isFinal =
      errors.length === 0 || errors.some((error) => !hasCode(error, "conflict", "too-many-requests"));
    if (isFinal || performance.now() - progressedAt > flags.timeout) return errors;
    left = [...refused.keys()];
    await sleep(retryMs, context.console.interrupted);
  }
}
