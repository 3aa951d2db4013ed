/**
 * Shared output and `--wait` handling for commands that change deployments. A `Write` is one accepted change
 * of one deployment.
 */
import { isCause } from "../../model/causes/parse.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { kindOf } from "../../applying/kinds.ts";
import { nothingWritten, type SeveralWrites } from "../../applying/batch-writes.ts";
import { waitForAll, type Arrived, type Waited } from "../../applying/waiting.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { isUnconfirmed } from "../../model/problems/problem.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import type { CliContext } from "../terminal/console.ts";
import { SeveralFailures } from "../terminal/failure.ts";
import { show } from "../root.ts";
import { formatNote, formatKeptUpdate } from "./apply/notes.ts";
import { printCrashOutput } from "./status/crash-output.ts";
import { waitWithProgress } from "./wait-with-progress.ts";
import { shortList } from "../../model/short-list.ts";
import type { Key } from "../../applying/declared.ts";
import type { Write, DeploymentWrite } from "../../applying/changes.ts";
import { formatSubject, isHolderName, asArgument, wordedFor } from "../../format/volume-names.ts";
import { closedPortsWarning } from "../../model/deployment/closed-ports.ts";
import { deletedAddOnLines } from "../volumes/backups/warnings.ts";
import { growthWarning } from "../../applying/volumes/growth-wait.ts";
import { formatStopping, stoppingReplicas } from "../../client/waiting/allowance.ts";

export const waitTimeoutMsDefault = 60_000;

export interface WriteFlags {
  readonly json?: true;
  readonly wait?: true;
  readonly timeout: number;
  /** The notes that `printWriteNotes` has printed before a wait. */
  readonly printed?: Set<string>;
  /** The caller has already waited until the changed deployments ran. */
  readonly isVerified?: boolean;
  /** The commands that undo whole releases, which are suggested after a failure. */
  readonly undoCommands?: readonly string[];
}

/**
 * Prints the result of each change, with notes on standard error. With `--wait`, first waits for all changes
 * concurrently. Failures, including the rejected changes in `refusals`, are thrown only after the successful
 * changes are printed.
 */
export async function showWrites(
  context: CliContext,
  client: MusterClient,
  writes: readonly Write[],
  flags: WriteFlags,
  { refusals, isCutOff, untried }: Omit<SeveralWrites, "writes"> = nothingWritten,
): Promise<void> {
  await printWriteNotes(context, writes, flags);
  const { arrived, missed }: Waited =
    flags.wait === true && !isCutOff && flags.isVerified !== true
      ? await waitWithProgress(context, flags.timeout, (options) => waitForAll(client, writes, options))
      : {
          arrived: writes.map((write) => ({
            write,
            reached: flags.isVerified === true ? verifiedState(write) : "accepted",
          })),
          missed: [],
        };
  const ended = await deletedAddOnLines(
    client,
    isCutOff
      ? []
      : arrived.flatMap(({ write }) =>
          write.kind === "deployment" && write.end === "deleted" ? write.key : [],
        ),
  );
  const warnings = await Promise.all(
    arrived.map(async (one): Promise<Warnings> => {
      const line = one.write.kind === "deployment" ? ended.get(deploymentName(one.write.key)) : undefined;
      return line === undefined ? warningsAfterWait(client, one) : { notes: [line] };
    }),
  );
  if (flags.json !== true)
    for (const [at, { write }] of arrived.entries())
      for (const warning of warnings[at]?.notes ?? [])
        await context.console.writeError(
          withoutControlChars(`note: ${formatSubject(write.key)}: ${warning}\n`),
        );
  const json = arrived.map((one, at) => jsonOf(one, warnings[at]?.notes));
  const failures = [...refusals, ...missed.map(({ failure }) => failure)];
  if (arrived.length > 0 || failures.length === 0)
    await show(context, flags, json, () => arrived.map((one, at) => lineOf(one, warnings[at])).join(""));
  const failed = missed.map(({ write }) => write.key);
  if (flags.json !== true && failed.length > 0) await printCrashOutput(context, client, failed);
  const undos = (flags.undoCommands ?? []).map(
    (command) => `the release may be partly applied; ${command} undoes all of it`,
  );
  if (flags.json !== true && !failures.every(isUnconfirmed))
    for (const note of undos.length > 0 ? undos : arrived.flatMap(updatedDeployment).map(formatKeptUpdate))
      await context.console.writeError(withoutControlChars(`note: ${note}\n`));
  if (flags.json !== true && untried.length > 0)
    await context.console.writeError(withoutControlChars(`note: skipped: ${someOf(untried)}\n`));
  if (failures.length > 1) throw new SeveralFailures(failures);
  if (failures.length === 1) throw failures[0];
}

/** Returns the only notes that matter after a stop or a deletion. */
export function conflictNotesOf({ notes }: Pick<Write["response"], "notes">): readonly string[] {
  return notes.filter((note) => isCause(note, "may-conflict"));
}

/** Prints each note once. With `--json`, the notes are part of the result instead. */
export async function printWriteNotes(
  { console }: CliContext,
  writes: readonly Write[],
  { json, printed = new Set() }: Pick<WriteFlags, "json" | "printed">,
): Promise<void> {
  for (const write of json === true ? [] : writes)
    for (const note of write.end === undefined ? notesOf(write) : conflictNotesOf(write.response)) {
      const line = withoutControlChars(`note: ${formatSubject(write.key)}: ${note}\n`);
      if (!printed.has(line)) await console.writeError(line);
      printed.add(line);
    }
}

interface Warnings {
  readonly notes: readonly string[];
  /** A replicated volume is still smaller than its `storage`. */
  readonly isUndersized?: boolean;
}

/** Never rejects, because the wait has already succeeded. */
async function warningsAfterWait(client: MusterClient, { write, reached }: Arrived): Promise<Warnings> {
  if (write.kind !== "deployment" || reached !== "running") return { notes: [] };
  const view = await client.inspect(write.key).catch(() => undefined);
  if (view === undefined) return { notes: [] };
  const isRaised = write.notes?.some(({ kind }) => kind === "storage-grows") === true;
  const growth = await growthWarning(client, view, isRaised).catch(() => undefined);
  const stopping = stoppingReplicas(view).map((one) => formatStopping(view, one));
  return {
    notes: [closedPortsWarning(view), growth, ...stopping].filter((note) => note !== undefined),
    isUndersized: growth !== undefined,
  };
}

function verifiedState(write: Write): Arrived["reached"] {
  if (write.kind !== "deployment" || write.end !== undefined || write.job?.schedule !== undefined)
    return "accepted";
  return write.job === undefined ? "running" : "completed";
}

function updatedDeployment({ write, reached }: Arrived): readonly DeploymentWrite[] {
  if (write.kind !== "deployment" || write.update === undefined) return [];
  return reached !== "accepted" || write.awaits === undefined ? [write] : [];
}

function notesOf({ key, response, notes = [] }: Write): readonly string[] {
  return [
    ...response.notes.map((note) => wordedFor(key.name, note)),
    ...notes.map((note) => formatNote(key, note)),
  ];
}

function jsonOf({ write }: Arrived, warnings: readonly string[] = []): object {
  const { key, response, end } = write;
  return {
    ...(write.kind === "deployment"
      ? { missing: write.missing, volume: write.volume }
      : { kind: write.kind }),
    namespace: key.namespace,
    name: key.name,
    ...response,
    notes: [...notesOf(write), ...warnings],
    ...(end === undefined ? {} : end === "deleted" ? { deleted: true } : end),
  };
}

const namedMax = 8;

function someOf(keys: readonly Key[]): string {
  return shortList(keys.map(formatSubject), namedMax);
}

function lineOf({ write, reached }: Arrived, warnings?: Warnings): string {
  const { key, end } = write;
  const hasWaited = reached !== "accepted";
  if (end === "deleted") return deletionLine(key, hasWaited || write.kind === "document");
  if (end !== undefined) return stopLine(write, end.replicasBefore, hasWaited);
  const size = warnings?.isUndersized === true && isHolderName(key.name) ? " requested, not grown yet" : "";
  return `${formatSubject(key)}: ${kindOf(write).formatWrite(write, reached)}${size}\n`;
}

export function deletionLine(key: Key, hasWaited: boolean): string {
  if (isHolderName(key.name))
    return `${formatSubject(key)}: ${hasWaited ? "unmounted" : "being unmounted"}; its data is kept\n`;
  return `${deploymentName(key)}: ${hasWaited ? "gone" : "being deleted"}\n`;
}

export function stopLine(
  { key, response }: Pick<Write, "key" | "response">,
  replicasBefore: number,
  hasWaited: boolean,
): string {
  const [name, argument] = [formatSubject(key), asArgument(deploymentName(key))];
  return response.changed
    ? `${name}: ${hasWaited ? "stopped" : "stopping"}; muster scale ${argument} ${replicasBefore} starts it again\n`
    : `${name}: already stopped; muster scale ${argument} N starts it\n`;
}
