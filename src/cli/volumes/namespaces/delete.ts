/** `muster delete --all --volumes`: removes a namespace's deployments with all their data. */
import { unfinishedDeletionName } from "../../../applying/volumes/unfinished.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { isBackupAddOn } from "../../../client/queries/backup-status.ts";
import { findEndedBackups } from "../../../client/queries/ended-backups.ts";
import { formatPlace, omittedPlacesOf } from "../../../client/queries/omitted-places.ts";
import { sleep } from "../../../client/sleep.ts";
import { waitUntilGone } from "../../../client/waiting/wait.ts";
import { addBackupCommand } from "../../../format/backup-advice.ts";
import { joined } from "../../../format/counting.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import { systemNamespace } from "../../../model/permissions/caller.ts";
import { hasCode, ProblemError } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { volumesOf } from "../../../model/storage/volumes.ts";
import { waitWithProgress } from "../../deployments/wait-with-progress.ts";
import { show } from "../../root.ts";
import { confirm } from "../../terminal/confirm.ts";
import { SeveralFailures, usageFailure } from "../../terminal/failure.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { formatItem, listContents, listers, type Item } from "./contents.ts";

const retryMs = 250;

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
  await refuseDrivers(client, namespace);
  const notes = await keptNotes(client, namespace);
  const listed = items
    .filter(({ isInternal }) => isInternal !== true)
    .map((item) => `\n  ${sanitize(formatItem(item))}`);
  await printNotes(context, flags, notes);
  if (yes !== true && items.length + unreachable.length > 0) {
    const unknown = unreachable.map((node) => `\n  any data on ${node}, which does not respond`);
    const warning = `this would permanently delete the namespace ${namespace}:${[...listed, ...unknown].join("")}`;
    if (context.console.terminal === undefined) throw usageFailure(warning, "add --yes to confirm");
    await confirm(context.console, warning);
  }
  const marker = { namespace, name: unfinishedDeletionName };
  const removed: Item[] = [];
  if (items.length + unreachable.length > 0) {
    await client.documents.put({ ...marker, content: "muster delete --all --volumes has not finished" });
    const failures = await removeAll(invocation, namespace, unreachable.length === 0, async (item) => {
      if (item.isInternal === true) return;
      removed.push(item);
      if (flags.json !== true)
        await show(context, flags, item, () => `${sanitize(formatItem(item))}: deleted\n`);
    });
    const left = await listContents(client, namespace);
    if (left.items.length + left.unreachable.length > 0)
      throw new SeveralFailures([...failures, unfinished(namespace, left.items, left.unreachable)]);
  }
  await client.documents.delete(marker);
  const deleted = removed.map(({ kind, name, node }) => ({ kind, name, node }));
  await show(context, flags, { namespace, deleted, notes }, () =>
    removed.length === 0
      ? `the namespace ${namespace} has nothing to delete\n`
      : `the namespace ${namespace} is deleted\n`,
  );
}

/** The agent would refuse too, but only after a part of the namespace is gone. */
async function refuseForbidden(
  client: MusterClient,
  namespace: string,
  items: readonly Item[],
): Promise<void> {
  const { role, caller } = await client.self();
  const reason =
    role === "viewer"
      ? `${caller} has the role viewer`
      : items.find(({ editorProblem }) => role !== "operator" && editorProblem !== undefined)?.editorProblem
          ?.message;
  if (reason !== undefined)
    throw new ProblemError({
      code: "forbidden",
      message: `nothing in the namespace ${namespace} was deleted: ${reason}`,
      next: "ask an operator",
    });
}

/** Without its driver, no CSI volume of any namespace can be removed. */
async function refuseDrivers(client: MusterClient, namespace: string): Promise<void> {
  const driver = (await client.deployments(namespace))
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
async function keptNotes(client: MusterClient, namespace: string): Promise<readonly string[]> {
  const listed = await client.deployments(namespace);
  const views = listed.filter(isKnown);
  const places = views.flatMap(({ spec }) =>
    omittedPlacesOf(spec).filter(
      (place) =>
        place.kind !== "external" ||
        volumesOf(spec).some(({ volume, storage }) => volume === place.volume && storage === "network"),
    ),
  );
  const ended = await findEndedBackups(client, await client.stores.list(namespace), listed);
  const addOns = [
    ...views
      .filter(isBackupAddOn)
      .map((view) => ({ addOn: view, words: mainContainer(view.spec.template).command })),
    ...ended.flatMap(({ addOn, hasRepository, arguments: words = ["repository=ADDRESS"] }) =>
      hasRepository ? { addOn, words } : [],
    ),
  ];
  const backups = addOns.flatMap(({ addOn, words = [] }) => {
    const repository = words.find((word) => word.startsWith("repository="));
    if (repository === undefined) return [];
    const command = addBackupCommand(addOn, [repository, "password=@FILE"]);
    return `the off-site backups remain, but the secret with their password is deleted, so keep a copy of it; ${command} and then muster volume ls --backups -n ${namespace} find them again`;
  });
  return [...places.map((place) => `not deleted: ${formatPlace(place)}`), ...backups];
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
    const isFinal = errors.length === 0 || errors.some((error) => !hasCode(error, "conflict"));
    if (isFinal || performance.now() - progressedAt > flags.timeout) return errors;
    left = [...refused.keys()];
    await sleep(retryMs, context.console.interrupted);
  }
}

function unfinished(
  namespace: string,
  items: readonly Item[],
  unreachable: readonly string[],
): CommandFailure {
  const facts = [
    ...(unreachable.length === 0
      ? []
      : [`no response from ${joined(unreachable)}, which may have volumes or snapshots of it`]),
    ...(items.length === 0 ? [] : [`it still has the ${joined(items.map(formatItem))}`]),
  ];
  const when =
    unreachable.length === 0
      ? ""
      : ` when ${joined(unreachable)} is back, or after muster node forget if it is lost for good`;
  return new CommandFailure({
    code: "failed",
    message: `the namespace ${namespace} is not completely deleted: ${facts.join("; ")}`,
    next: `run the command again${when}; until then, muster apply creates no deployment with volumes in ${namespace}`,
  });
}
