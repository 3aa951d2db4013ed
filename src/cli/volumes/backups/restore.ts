/** `muster volume restore --backup`: downloads a backup into a snapshot, and restores that snapshot. */
import { readLineage } from "../../../addons/backup/lineage.ts";
import { acceptData } from "../../../addons/backup/requests.ts";
import { shortBackupId } from "../../../addons/backup/restic/repository.ts";
import {
  allData,
  backupsFor,
  canonicalData,
  conditionOf,
  type NamespaceState,
} from "../../../addons/backup/restore-plan.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { readAll } from "../../../client/queries/known-views.ts";
import { joined } from "../../../format/counting.ts";
import { allKnown, isKnown } from "../../../model/deployment/listed-deployment.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import {
  formatData,
  type DataRef,
  type RestoreRequest,
  type SnapshotOperation,
} from "../../../model/storage/snapshot.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { show } from "../../root.ts";
import { SeveralFailures, usageFailure } from "../../terminal/failure.ts";
import { printNotes, runOperation, type Invocation } from "../snapshots/progress.ts";
import { awaitUsers, runRestore } from "../snapshots/run-restore.ts";
import { withDownload } from "./download.ts";
import { findAddOns, findBackups, formatTaken, type AddOn, type FoundBackup } from "./list.ts";
import { dataVolumesOf } from "../../../model/deployment/template.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";

type Consent = Pick<RestoreRequest, "forgetLost">;

const sourceOf = (backup: FoundBackup): string =>
  `the backup ${shortBackupId(backup)} of ${formatTaken(backup)}`;

/** `id` is `latest` or the start of an ID. */
export async function restoreBackup(
  invocation: Invocation,
  named: DataRef,
  id: string,
  consent: Consent,
): Promise<void> {
  const { client } = invocation;
  if (!/^(latest|[\da-f]{8,64})$/.test(id))
    throw usageFailure(
      "--backup must be latest, or the ID of a backup",
      "muster volume ls --backups lists the IDs",
    );
  const addOns = await findAddOns(client, named.namespace);
  const state = await stateOf(client, (await client.deployments(named.namespace)).filter(isKnown));
  const data = canonicalData(state, named);
  const name = formatData(data);
  refuseSeveralVolumes(state, data);
  refuseLost(state, [data], consent);
  const all = await preferredBackups(invocation, addOns);
  if (data.replica === undefined && all.some(({ of }) => of.name === data.name && (of.replica ?? 0) > 0))
    throw usageFailure(
      `the replicas of ${name} have separate backups`,
      `name one replica, such as ${name}/0`,
    );
  const backup = backupsFor(all, data).find((one) => id === "latest" || one.id.startsWith(id));
  if (backup === undefined) throw noBackup(data, id);
  if (conditionOf(state, data) === "undeclared" && data.name !== undefined)
    throw new CommandFailure({
      code: "not-found",
      message: `no deployment ${name} has volumes`,
      next: "apply its manifest first, with replicas: 0 if it must not start without its data",
    });
  await withDownload(invocation, backup, data, (request) =>
    runRestore(invocation, { ...request, ...consent, replace: true }, sourceOf(backup), "restored", () =>
      accept(invocation, addOns, data),
    ),
  );
}

/** Restores the data that the namespace lacks. No request has `replace`, so a repetition rolls nothing back. */
export async function restoreNamespace(
  invocation: Invocation,
  namespace: string,
  consent: Consent,
): Promise<void> {
  const { client, context, flags } = invocation;
  const addOns = await findAddOns(client, namespace);
  const state = await stateOf(
    client,
    allKnown(
      await readAll(() => client.deployments(namespace)),
      "it is not known whether it needs a restore",
    ),
  );
  refuseLost(state, allData(state, []), consent);
  const backups = await preferredBackups(invocation, addOns);
  if (backups.length === 0) throw noBackup({ namespace, name: "*" }, "latest");
  const restored: (SnapshotOperation & { readonly source: string })[] = [];
  const failures: Error[] = [];
  const restoredVolumes = new Set<string>();
  const isPresent = (volume: string): boolean =>
    restoredVolumes.has(volume) || conditionOf(state, { namespace, volume }) === "present";
  for (const data of allData(state, backups)) {
    const name = formatData(data);
    const condition = conditionOf(state, data);
    if (condition === "present" || condition === "undeclared") {
      const note =
        condition === "present"
          ? "has data, which is kept; to replace it, name it instead of --all"
          : "has backups, but is not deployed";
      await printNotes(context, flags, [`${name} ${note}`]);
      continue;
    }
    try {
      const [latest] = backupsFor(backups, data);
      if (latest === undefined) throw noBackup(data, "latest");
      const volumes = latest.volumes.filter(
        (volume) => !latest.sharedVolumes.includes(volume) || !isPresent(volume),
      );
      if (volumes.length === 0) {
        await accept(invocation, addOns, data);
        continue;
      }
      const done = await withDownload(invocation, { ...latest, volumes }, data, (request) =>
        runOperation(invocation, ({ snapshots }) => snapshots.restore({ ...request, ...consent })),
      );
      for (const volume of volumes) if (latest.sharedVolumes.includes(volume)) restoredVolumes.add(volume);
      restored.push({ source: sourceOf(latest), ...done });
      await accept(invocation, addOns, data);
      if (flags.json !== true)
        await show(
          context,
          flags,
          done,
          () => `${name} on ${done.nodeName}: restored from ${sourceOf(latest)}\n`,
        );
    } catch (error) {
      if (context.console.interrupted.aborted || !(error instanceof Error)) throw error;
      failures.push(error);
    }
  }
  await show(context, flags, restored, () =>
    restored.length + failures.length === 0 ? "no data is missing; nothing was changed\n" : "",
  );
  if (failures.length > 0) throw new SeveralFailures(failures);
  // A deployment may need the data of another, so the waits come last.
  await awaitUsers(invocation, restored, state.views);
}

/** Puts this fleet's backups first, because a rehearsal may have written newer ones. */
async function preferredBackups(
  { client, context, flags }: Invocation,
  addOns: readonly AddOn[],
): Promise<readonly FoundBackup[]> {
  const all = await findBackups(client, context, addOns);
  const lineages = await Promise.all(
    addOns.map(({ self }) => readLineage(client, self).catch(ignoreRefusal)),
  );
  const own = all.filter(({ lineage }) => lineages.includes(lineage));
  if (own.length > 0 && own[0] !== all[0])
    await printNotes(context, flags, [
      "another installation has newer backups; latest prefers this installation's",
    ]);
  return [...new Set([...own, ...all])];
}

async function stateOf(client: MusterClient, views: readonly DeploymentView[]): Promise<NamespaceState> {
  const live = (await client.nodes()).filter(({ status }) => status === "alive" || status === "suspect");
  return {
    views: views.filter(({ status, spec }) => status === "active" && spec.template.oneOff === undefined),
    liveNodes: live.map(({ id }) => id),
  };
}

/** A deployment with only shared replicated volumes has no backup under its own name. */
function refuseSeveralVolumes({ views }: NamespaceState, { namespace, name }: DataRef): void {
  const template = views.find((view) => view.name === name)?.spec.template;
  const held = template === undefined || dataVolumesOf(template).length > 0 ? [] : heldVolumesOf(template);
  if (held.length > 1)
    throw usageFailure(
      `${namespace}/${name} uses several replicated volumes, and each has its own backups`,
      `name one of them: ${held.map((volume) => formatData({ namespace, volume })).join(", ")}`,
    );
}

/** The agent would refuse too, but only after the download. */
function refuseLost(state: NamespaceState, data: readonly DataRef[], { forgetLost }: Consent): void {
  const lost = data.filter((one) => conditionOf(state, one) === "lost");
  if (lost.length > 0 && forgetLost !== true)
    throw new CommandFailure({
      code: "conflict",
      message: `the data of ${joined(lost.map(formatData))} is not available, and may be newer than the backup; nothing was changed`,
      next: "if that data is lost for good, add --forget-lost",
    });
}

function noBackup(data: DataRef, id: string): CommandFailure {
  return new CommandFailure({
    code: "not-found",
    message: `the repository has no backup ${id === "latest" ? "" : `${id} `}of ${formatData(data)}`,
    next: `muster volume ls --backups -n ${data.namespace} lists the backups`,
  });
}

/** Lets the add-ons continue with the restored data. Without its store, an add-on reports what to do. */
async function accept({ client }: Invocation, addOns: readonly AddOn[], data: DataRef): Promise<void> {
  for (const { self } of addOns) await acceptData(client.uninterrupted(), self, data).catch(() => undefined);
}
