import { errorCode, errorMessage } from "../../../model/error-message.ts";
import type { JobView } from "../../../model/jobs/job.ts";
import {
  closeSync,
  existsSync,
  fsyncSync,
  realpathSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, resolve } from "node:path";
import type { AccessView } from "../../../model/permissions/access.ts";
import { pinsField } from "../../../model/images/pin.ts";
import { ProblemError, hasCode, type Problem } from "../../../model/problems/problem.ts";
import type { NamedQuota } from "../../../model/quota/quota.ts";
import { issuerOf, loadIdentity } from "../../../node/identity/identity.ts";
import type { SavedDeployment } from "../../../node/identity/pending-restore.ts";
import { readBackup, writeBackup, type FleetKeys } from "../../../backup/backup-file.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { connect, dataDirectoryOf, show, type Program } from "../../root.ts";
import type { CliContext, Remote } from "../../terminal/console.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { listMachines } from "./machines.ts";
import { readPassphrase } from "./passphrase.ts";
import type { SavedStore } from "../../../model/storage/store.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { savedStores } from "../../../backup/saved-stores.ts";
import type { CopiesView } from "../../../model/storage/replication.ts";
import type { SavedDocument } from "../../../model/storage/document.ts";
import { savedDocuments } from "../../../backup/saved-documents.ts";
import { dataNodesField } from "../../../backup/saved-data.ts";
import { offSiteCovered } from "../../../client/queries/backup-coverage.ts";
import { checkSecretKeys } from "../../../backup/saved-secrets.ts";
import { heldVolumeOf } from "../../../model/storage/volume-holder.ts";

/**
 * How long to wait for a deployment's leader. An election takes a second or two, so a longer delay needs an
 * operator's attention.
 */
const leaderTimeoutMs = 5_000;
const pollIntervalMs = 200;

export interface BackupResult {
  readonly path: string;
  readonly bytes: number;
  readonly deployments: number;
  /** Omitted if there are no stores. */
  readonly stores?: number;
  /** Omitted if there are no documents. */
  readonly documents?: number;
  /** The number of users with access. Omitted if no user was ever granted access. */
  readonly people?: number;
  readonly encrypted: true;
  /**
   * Names of the deployments and stores whose leader did not respond, and which were saved from another
   * cohort member's possibly outdated state.
   */
  readonly stale: readonly string[];
  readonly missing: readonly string[];
}

export function registerBackup(program: Program, context: CliContext): void {
  program
    .command("backup")
    .argument("<file>", "file to write, or - for standard output")
    .option(
      "--passphrase-file <path>",
      "encrypt the backup with the passphrase on the first line of this file (required)",
    )
    .option("--force", "overwrite the file if it exists")
    .option(
      "--partial",
      "continue if a leader, or half of the fleet or more, does not respond: use a member's last known copy, or omit the deployment",
    )
    .addHelpText(
      "after",
      "\nIncluded: the fleet's keys, user access, quotas, stores, documents, and the specs of all deployments in all namespaces.\nNot included: volume data (see muster add backup), images, logs and events.\n",
    )
    .action(async (file, options, command) => {
      const flags = command.optsWithGlobals();
      const isStream = file === "-";
      if (isStream && context.console.terminal !== undefined)
        throw usageFailure(
          "refusing to write a backup to a terminal",
          "specify a file, or pipe the output to another command",
        );
      if (!isStream) checkOutputPath(file, options.force === true);
      if (options.passphraseFile === undefined)
        throw usageFailure(
          "a backup needs a passphrase, because it contains the fleet's keys and secrets",
          "add --passphrase-file FILE, and keep a copy of that file outside the fleet",
        );
      if (!isStream && resolve(file) === resolve(options.passphraseFile))
        throw usageFailure(`the backup would overwrite its passphrase in ${file}`, "name another file");
      const passphrase = await readPassphrase(options.passphraseFile, context.console.interrupted);
      const client = connect(flags, context);
      const { members, hidden } = await listMachines(client, options.partial === true);
      const content = await collectContent(client, options.partial === true, hidden);
      // The keys are read last, so that they include a rotation that happened meanwhile.
      const fleet = await (context.remote === undefined
        ? keysOf(client, dataDirectoryOf(flags, context))
        : remoteKeysOf(context.remote));
      if (options.partial !== true) checkSecretKeys({ fleet, ...content });
      const users = await usersOf(client);
      const bytes = writeBackup(
        { fleet, members, ...content, ...(users && { people: users }) },
        passphrase,
        Date.now(),
      );
      if (isStream) await context.console.write(bytes);
      else writeAtomically(file, bytes);
      const result: BackupResult = {
        path: isStream ? file : resolve(file),
        bytes: bytes.byteLength,
        deployments: content.deployments.filter(({ spec }) => heldVolumeOf(spec) === undefined).length,
        ...(content.stores && { stores: content.stores.length }),
        ...(content.documents && { documents: content.documents.length }),
        ...(users && { people: users.access.length }),
        encrypted: true,
        stale: content.stale,
        missing: content.missing,
      };
      if (isStream) await context.console.writeError(formatResult(result));
      else await show(context, flags, result, formatResult);
    });
}

function formatResult({
  path,
  deployments,
  stores = 0,
  documents = 0,
  people: users = 0,
  stale,
  missing,
}: BackupResult): string {
  const count = deployments === 1 ? "1 deployment" : `${deployments} deployments`;
  const lines = [
    `${path === "-" ? "standard output" : path}: ${count} and the keys of the fleet`,
    ...(stores === 0 ? [] : [`with ${stores === 1 ? "1 store" : `${stores} stores`}`]),
    ...(documents === 0 ? [] : [`with ${documents === 1 ? "1 document" : `${documents} documents`}`]),
    ...(users === 0 ? [] : [`with the access of ${users === 1 ? "1 user" : `${users} users`}`]),
    ...stale.map((name) => `possibly out of date (a member's last known copy): ${name}`),
    ...missing.map((name) => `not included: ${name}`),
  ];
  return `${lines.join("\n")}\n`;
}

/** Reads the keys from the local agent's data directory. The API never transmits keys. */
async function keysOf(client: MusterClient, dataDirectory: string): Promise<FleetKeys> {
  const { id } = await client.status();
  const identity = await loadIdentity(dataDirectory).catch((cause: unknown) => {
    if (errorCode(cause) !== "EACCES") throw cause;
    const message = `a backup contains the fleet's keys, but this account cannot read them in ${dataDirectory}`;
    throw new ProblemError(
      { code: "forbidden", message, next: "run the command as root, for example with sudo" },
      { cause },
    );
  });
  if (identity?.id === id) return issuerOf(identity, identity.chain);
  throw new ProblemError({
    code: "invalid-request",
    message: `${dataDirectory} does not hold the keys of the agent that listens on ${(await client.connection()).socketPath}`,
    next: "specify that agent's data directory with --data-dir",
  });
}

/**
 * Runs `muster backup` on the remote machine over ssh, and extracts only the keys from its output. The user's
 * passphrase and the backup file stay on this computer.
 */
async function remoteKeysOf(remote: Remote): Promise<FleetKeys> {
  // Connect first, so that the keys come from the same agent as the rest of the backup.
  const { host } = await remote.client.connection();
  const passphrase = crypto.randomUUID();
  return remote.run({
    words: ["backup", "-", "--partial", "--passphrase-file", "/dev/stdin"],
    input: passphrase,
    bySudo: "backup - --passphrase-file PATH > FILE",
    read: (out) => readBackup(out, `the backup that ${host} sent`, passphrase).fleet,
  });
}

interface BackupContent {
  readonly deployments: readonly SavedDeployment[];
  readonly stale: readonly string[];
  readonly missing: readonly string[];
  readonly quotas?: readonly NamedQuota[];
  readonly stores?: readonly SavedStore[];
  readonly documents?: readonly SavedDocument[];
}

async function collectContent(
  client: MusterClient,
  isPartial: boolean,
  hidden: readonly string[],
): Promise<BackupContent> {
  // Every command loads this file, and most need no Kubernetes code.
  const { withoutSavedDeletion } = await import("../../../kubernetes/claims/stored-claims.ts");
  const content = await collectSpecs(client, isPartial);
  const { stores, stale, missing } = await savedStores(client.stores, isPartial);
  const saved = await savedDocuments(client.documents, isPartial);
  return {
    ...content,
    stale: [...content.stale, ...stale, ...saved.stale],
    missing: [...content.missing, ...missing, ...saved.missing, ...hidden],
    ...(stores.length === 0 ? {} : { stores }),
    ...(saved.documents.length === 0 ? {} : { documents: saved.documents.map(withoutSavedDeletion) }),
  };
}

/**
 * Collects the specs and quotas. Throws ProblemError if a deployment's leader does not respond, unless
 * `isPartial` is set.
 */
async function collectSpecs(client: MusterClient, isPartial: boolean): Promise<BackupContent> {
  const views = (await client.deployments(undefined)).filter(isWanted);
  const deadline = performance.now() + leaderTimeoutMs;
  const results = await Promise.all(views.map((view) => waitForLeaderView(client, view, deadline)));
  const living = results.filter((view) => view !== undefined);
  const stale = living.filter(({ freshness }) => freshness.source === "member");
  const missing = living.filter((view) => !isKnown(view));
  if (!isPartial && stale.length + missing.length > 0)
    throw new ProblemError(noLeaderProblem([...stale, ...missing]));
  const namespaces = await client.namespacesAndPatterns();
  const closed = new Set(namespaces.filter(({ isOpen }) => !isOpen).map(({ name }) => name));
  const quotas = namespaces.flatMap(({ name, quota }) => (quota === undefined ? [] : [{ name, quota }]));
  const known = living.filter(isKnown);
  const covered = offSiteCovered(known);
  return {
    deployments: known.map((view) => ({
      epoch: view.epoch,
      spec: view.spec,
      ...pinsField(view.pins),
      ...lastRunOf(view.job),
      ...(view.copies === undefined ? {} : { copies: view.copies.flatMap(currentCopiesOf) }),
      ...(covered.has(nameOf(view)) ? dataNodesField(view, known) : {}),
      ...(closed.has(view.namespace) ? { isClosed: true } : {}),
    })),
    stale: stale.map(nameOf),
    missing: missing.map(nameOf),
    ...(quotas.length === 0 ? {} : { quotas }),
  };
}

function currentCopiesOf({ replica, copies }: CopiesView): NonNullable<SavedDeployment["copies"]> {
  return copies.filter(({ state }) => state === "current").map(({ node }) => ({ replica, node }));
}

/** Returns a job's newest run for the backup, so that the restored job does not repeat that run. */
function lastRunOf(job: JobView | undefined): Pick<SavedDeployment, "lastRun"> {
  const newest = job?.working ?? job?.last;
  if (newest === undefined) return {};
  const { nodeNames: _names, ...lastRun } = newest;
  return { lastRun };
}

/**
 * Returns the access list, including revocations. A machine with an outdated access list may join the
 * restored fleet, and without the revocations that machine would restore the access of revoked users.
 */
async function usersOf(client: MusterClient): Promise<AccessView | undefined> {
  const users = await client.access();
  return users.access.length + users.takenBack.length === 0 ? undefined : users;
}

/** Deployments that are being deleted are not backed up. */
function isWanted({ status }: ListedDeployment): boolean {
  return status === "active";
}

/**
 * Polls until the deployment's leader responds, and returns the last known view on timeout. Returns undefined
 * if the deployment was deleted in the meantime.
 */
async function waitForLeaderView(
  client: MusterClient,
  first: ListedDeployment,
  deadline: number,
): Promise<ListedDeployment | undefined> {
  let view = first;
  while (view.freshness.source !== "steward" && performance.now() < deadline) {
    await Bun.sleep(pollIntervalMs);
    try {
      view = await client.find(view);
    } catch (error) {
      if (hasCode(error, "not-found")) return undefined;
      throw error;
    }
  }
  return isWanted(view) ? view : undefined;
}

function noLeaderProblem(views: readonly ListedDeployment[]): Problem {
  return {
    code: "no-steward",
    message: `no backup was written: ${views.length === 1 ? "a deployment" : `${views.length} deployments`} cannot be read, because no leader responds`,
    places: views.map((view) => ({
      path: nameOf(view),
      message: view.freshness.note ?? "no leader responds",
    })),
    next: "bring the nodes named above back online; or use --partial to back up the available data, preferably on a member of these cohorts",
  };
}

function nameOf({ namespace, name }: ListedDeployment): string {
  return `${namespace}/${name}`;
}

function checkOutputPath(path: string, isToReplace: boolean): void {
  const known = statSync(path, { throwIfNoEntry: false });
  if (known === undefined) return;
  if (!known.isFile())
    throw usageFailure(`${path} is not a regular file`, "specify a file, or - for standard output");
  if (isToReplace) return;
  throw new ProblemError({
    code: "already-exists",
    message: `${path} already exists`,
    next: "choose another file, or overwrite this one with --force",
  });
}

/**
 * Writes the file with mode 0600, atomically and durably, so that a power loss cannot leave a partial file.
 */
function writeAtomically(name: string, bytes: Uint8Array): void {
  // Resolve a symlink so that the rename replaces the link's target and not the link.
  const path = existsSync(name) ? realpathSync(name) : resolve(name);
  const staged = `${path}.${Bun.randomUUIDv7()}.part`;
  try {
    writeFileSync(staged, bytes, { flag: "wx", mode: 0o600, flush: true });
    renameSync(staged, path);
    const directory = openSync(dirname(path), "r");
    fsyncSync(directory);
    closeSync(directory);
  } catch (error) {
    rmSync(staged, { force: true });
    const detail = errorMessage(error);
    throw new CommandFailure({ code: "internal", message: `${name} could not be written: ${detail}` });
  }
}
