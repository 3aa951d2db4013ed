/** The main loop of the backup add-on, and the controller's ports on top of the agent's API. */
import { createHash } from "node:crypto";
import { keepReporting } from "../../client/keep-reporting.ts";
import { withLock, type HeldLock } from "../../client/locks/with-lock.ts";
import {
  backupStatusKey,
  parseBackupStatus,
  serializeBackupStatus,
} from "../../client/queries/backup-status.ts";
import { sleep } from "../../client/sleep.ts";
import { errorMessage } from "../../model/error-message.ts";
import { hasCode, ignoreRefusal } from "../../model/problems/problem.ts";
import type { RunContext } from "../addon.ts";
import { Checks, dailyBytesOf } from "./checks.ts";
import { abandonmentsOf } from "./continuity.ts";
import { Controller, type ControllerPorts } from "./controller.ts";
import {
  localDestination,
  ownSnapshots,
  repositoryDestination,
  type Destination,
  type RepositoryPorts,
} from "./destinations.ts";
import { reportOf } from "./report.ts";
import { ensureLineage } from "./lineage.ts";
import { isDownloading } from "./downloads.ts";
import { readRequests, runPrefix } from "./requests.ts";
import { policyOf } from "./retention.ts";
import { liveUploads } from "./room.ts";
import { removeLeftoverRuns, withRepository, type ContainerOptions } from "./restic/container.ts";
import { withoutSecrets } from "./restic/keys.ts";
import { backupArgumentsKey, endAcceptedKey } from "../../model/storage/ended-backups.ts";
import { omissionProblemsOf } from "../../client/queries/backup-coverage.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { ProgramProblem } from "../../model/problems/reported-problems.ts";
import { OwnRuns } from "./restic/lease.ts";

const roundMs = 15_000;
const retryMs = 3_000;
/** Keeps the status within the size of one value. */
const messageLengthMax = 360;

/** `words` are the arguments of `muster add` that would install the add-on again. */
export async function runBackups(running: RunContext, words: readonly string[]): Promise<void> {
  const { client, self, values, signal, log } = running;
  let omissions: readonly ProgramProblem[] = [];
  const deployments = async (): Promise<readonly ListedDeployment[]> => {
    const listed = await client.deployments(self.namespace);
    omissions = omissionProblemsOf(self, listed.filter(isKnown), values);
    return listed;
  };
  let controller: Controller | undefined;
  let outage: { readonly message: string; readonly count: number } | undefined;
  const failed = (error: unknown): void => {
    const message = `cannot run backups: ${errorMessage(error)}`;
    if (outage === undefined && !signal.aborted) log(message);
    outage = { message: outage?.message ?? message, count: (outage?.count ?? 0) + 1 };
  };
  const reporting = keepReporting(running, () => {
    const own = controller && reportOf(self, controller.status, controller.coverage, Date.now());
    // The agent takes only so many problems, so the omissions come last.
    const report = own && {
      problems: [...own.problems, ...omissions],
      gauges: [{ name: "backup_omitted_places", labels: {}, value: omissions.length }, ...own.gauges],
    };
    // A few failures are normal during a leader election.
    if (outage === undefined || outage.count < 5) return controller?.coverage && report;
    return {
      problems: [{ id: "api", message: outage.message }, ...(report?.problems ?? [])],
      gauges: report?.gauges ?? [],
    };
  });
  for (; !signal.aborted; await sleep(retryMs, signal))
    await withLock(client.stores, { store: self, lock: "controller" }, { signal }, async (held) => {
      await markInstalled(running, words);
      controller = await controllerOf({ ...running, signal: held.signal }, held, deployments);
      while (!held.signal.aborted) {
        await controller.round().then(() => (outage = undefined), failed);
        await (outage === undefined
          ? waitForRequest({ ...running, signal: held.signal })
          : sleep(retryMs, held.signal));
      }
    }).catch(failed);
  await reporting;
}

/** Resolves when a user has requested a backup, or when the next round is due. */
async function waitForRequest({ client, self, signal }: RunContext): Promise<void> {
  const untilMs = performance.now() + roundMs;
  while (performance.now() < untilMs && !signal.aborted) {
    await sleep(1_000, signal);
    const listed = await client.stores.values(self, { prefix: runPrefix }).catch(ignoreRefusal);
    if (listed?.values[0] !== undefined) return;
  }
}

/** Prepares the store for the warning that follows a deletion of the add-on. A failure stops no backup. */
async function markInstalled({ client, self }: RunContext, words: readonly string[]): Promise<void> {
  await client.stores.put(self, backupArgumentsKey, JSON.stringify(words)).catch(ignoreRefusal);
  await client.stores.remove(self, endAcceptedKey).catch(ignoreRefusal);
}

async function controllerOf(
  running: RunContext,
  held: HeldLock,
  deployments: ControllerPorts["deployments"],
): Promise<Controller> {
  const { client, self, values, signal, log } = running;
  const { repository, password, keys, of, except, schedule, within = "" } = values;
  const withinMs = Number.parseInt(within, 10) * (within.endsWith("m") ? 60_000 : 1_000);
  const snapshots = ownSnapshots(client, self, withinMs, signal, values["live-upload"] === "true");
  const lineage = await ensureLineage(client, self);
  const destination = createHash("sha256")
    .update(repository ?? "")
    .digest("hex")
    .slice(0, 16);
  const stored = parseBackupStatus((await client.stores.get(self, backupStatusKey))?.bytes);
  const onWait = async (reason?: string): Promise<void> => {
    if (reason !== undefined) log(reason);
    await controller.announce(reason).catch(ignoreRefusal);
  };
  const runs = new OwnRuns(self, lineage);
  // An interrupted backup is due again, but an interrupted check or prune is not.
  runs.mayHaveLeftLock = repository !== undefined && stored?.waiting !== undefined;
  const useRepository = repositoryUser(running, { runs, onWait });
  const describe = (error: unknown): string =>
    withoutSecrets(errorMessage(error), password, keys).slice(0, messageLengthMax).toWellFormed();
  const dailyBytes = dailyBytesOf(values["check"] ?? "");
  const checks =
    repository === undefined || dailyBytes === undefined
      ? undefined
      : new Checks({
          self,
          signal,
          log,
          describe,
          now: Date.now,
          dailyBytes,
          mayRepair: policyOf(values).keep !== Infinity,
          withRepository: (work) => useRepository({}, work),
        });
  const controller: Controller = new Controller(
    {
      signal,
      log,
      lineage,
      now: Date.now,
      destination: destinationOf(running, snapshots, lineage, { withRepository: useRepository, checks }),
      checks,
      describe,
      deployments,
      requests: () => readRequests(client, self),
      async removeRequest({ key, version }) {
        await client.stores.remove(self, key, { ifVersion: version }).catch((error: unknown) => {
          if (!hasCode(error, "changed", "not-found")) throw error;
        });
      },
      async save(status) {
        await client.stores.put(self, backupStatusKey, serializeBackupStatus(status), { ifHeld: held });
      },
      async removeLocks() {
        if (!runs.mayHaveLeftLock || !runs.haveLostRunsEnded()) return;
        await useRepository({}, (one) => one.unlock()).catch((error: unknown) =>
          log(`cannot remove the locks of interrupted runs: ${describe(error)}`),
        );
        // The next backup tries again.
        runs.mayHaveLeftLock = false;
      },
      async removeLeftovers() {
        await removeLeftoverRuns(client, self);
        await liveUploads(running).endLeftovers();
        for (const snapshot of await snapshots.list("upload"))
          await snapshots.remove(snapshot).catch(ignoreRefusal);
      },
    },
    { of, except, schedule, timeZone: values["time-zone"] },
    stored?.destination === destination
      ? {
          ...stored,
          waiting: undefined,
          ...(!checks && { check: undefined, checkFailure: undefined, reading: undefined }),
        }
      : { hasRepository: repository !== undefined, destination, data: [] },
  );
  return controller;
}

function repositoryUser(
  { client, self, values, signal }: RunContext,
  common: Pick<ContainerOptions, "runs" | "onWait">,
): RepositoryPorts["withRepository"] {
  const files = ["password", "keys", "ssh-key"].flatMap((name) => {
    const content = values[name];
    return content === undefined
      ? []
      : { path: `/run/secrets/${name}`, content, mode: 0o400, secret: true as const };
  });
  return (options, work) =>
    withRepository(client, { self, values, files }, { ...options, ...common, signal }, work);
}

function destinationOf(
  { client, self, values, signal }: RunContext,
  snapshots: ReturnType<typeof ownSnapshots>,
  lineage: string,
  ports: Pick<RepositoryPorts, "withRepository" | "checks">,
): Destination {
  const policy = policyOf(values);
  if (values["repository"] === undefined) return localDestination(snapshots, policy);
  return repositoryDestination(
    {
      self,
      lineage,
      snapshots,
      live: liveUploads({ client, self, values, signal }),
      abandonments: (data) => abandonmentsOf({ client, self, signal }, data, lineage),
      isDownloading: () => isDownloading(client, self.namespace, values["repository"]),
      ...ports,
    },
    policy,
  );
}
