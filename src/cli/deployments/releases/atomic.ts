/** `muster apply --atomic`: waits for a release, and undoes all of it if a part fails. */
import { apply, type Applied } from "../../../applying/apply.ts";
import type { Declared } from "../../../applying/declared.ts";
import type { ApplyOptions } from "../../../applying/kind.ts";
import { waitForVersions } from "../../../applying/releases/progress.ts";
import type { ReleaseKey } from "../../../applying/releases/stored.ts";
import { undoRelease } from "../../../applying/releases/undo.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { WaitOptions } from "../../../client/waiting/wait.ts";
import { isUnconfirmed, withNext } from "../../../model/problems/problem.ts";
import { withoutControlChars } from "../../../model/sanitize.ts";
import type { CliContext } from "../../terminal/console.ts";
import { reportsOf, SeveralFailures, usageFailure } from "../../terminal/failure.ts";
import { printCrashOutput } from "../status/crash-output.ts";
import { waitWithProgress } from "../wait-with-progress.ts";
import { printWriteNotes, waitTimeoutMsDefault, type WriteFlags } from "../writes.ts";
import { failuresOf, formatUndo, undoCommand, waitForReleases } from "./application.ts";
import { deletesItself } from "../../../model/jobs/job.ts";
import { formatDuration } from "../../../format/duration.ts";
import { readyWithinMsDefault } from "../../../model/deployment/update-policy.ts";
import { PollHistory } from "../../../client/waiting/poll-history.ts";

/** The default is longer than that of `--wait`, because a timeout undoes the release. */
const timeoutMsDefault = 600_000;
const causes: Readonly<Record<string, string>> = { timeout: "timed out", interrupted: "interrupted" };

export function requireApplication({ declarations, kubernetes }: Declared): void {
  const parts = [...declarations.map(({ spec }) => spec), ...(kubernetes === undefined ? [] : [kubernetes])];
  if (parts.some(({ application }) => application === undefined))
    throw usageFailure(
      "--atomic undoes the release of an application, but the files name none",
      "add --application NAME",
    );
}

interface AtomicApply {
  readonly declared: Declared;
  readonly options: ApplyOptions;
  /** Prints the notes, before the wait for the release. */
  readonly onApplied: (applied: Applied) => Promise<unknown>;
}

/** Returns a function that prints the deadlines at its first call. */
function deadlineNote({ console }: CliContext, { json }: WriteFlags, timeoutMs: number): () => Promise<void> {
  const note = `note: the release is undone if it is not complete within ${formatDuration(timeoutMs)} (--timeout), or if an updated replica is not ready within update.readyWithin (default: ${formatDuration(readyWithinMsDefault)})\n`;
  let isDue = json !== true;
  return async () => {
    if (isDue) await console.writeError(note);
    isDue = false;
  };
}

/** Resolves if the release has succeeded, or if nothing has changed. Otherwise undoes the release and rejects. */
export async function applyAtomically(
  context: CliContext,
  client: MusterClient,
  { declared, options, onApplied }: AtomicApply,
  flags: WriteFlags,
): Promise<Applied> {
  const timeout = context.hasTimeoutFlag === true ? flags.timeout : timeoutMsDefault;
  const polls = new PollHistory();
  const failures: unknown[] = [];
  const noteDeadlines = deadlineNote(context, flags, timeout);
  const succeeds = async (wait: (options: WaitOptions) => Promise<void>): Promise<boolean> => {
    // An undo would also have to wait for a stopping replica.
    await waitWithProgress(context, timeout, (given) => wait({ ...given, excludesStops: true })).catch(
      (error: unknown) => failures.push(error),
    );
    return failures.length === 0;
  };
  const areRunning: ApplyOptions["areRunning"] = async (writes, keys) => {
    await printWriteNotes(context, writes, flags);
    const versions = writes.flatMap((one) =>
      one.kind === "deployment"
        ? {
            ...one.key,
            templateHash: one.response.templateHash,
            expires: deletesItself(one.job),
            isAtomic: true,
          }
        : [],
    );
    if (keys.length > 0) await noteDeadlines();
    return succeeds((wait) => waitForVersions(client, versions, wait, polls));
  };
  const applied = await apply(client, declared, { ...options, areRunning });
  // The undo needs the deployments that were not pruned, so no note may suggest their deletion.
  await onApplied(
    options.prune === true && failures.length + applied.refusals.length > 0
      ? { ...applied, left: [] }
      : applied,
  );
  const { releases, refusals, writes } = applied;
  // A silent ingress fails the command, but is no reason to undo the release.
  failures.push(...refusals.filter((one) => !isUnconfirmed(one)));
  if (failures.length === 0 && releases.length > 0) await noteDeadlines();
  if (failures.length === 0 && (await succeeds((wait) => waitForReleases(client, releases, wait, polls))))
    return applied;
  if (releases.length === 0) throw new SeveralFailures(failures);
  // After Ctrl-C the undo still runs. A second Ctrl-C ends the process.
  const lasting = client.uninterrupted();
  const problems = failures.flatMap(reportsOf).map(({ problem }) => problem);
  const undo = {
    isAutomatic: true,
    author: options.release?.author,
    cause: causes[problems[0]?.code ?? ""] ?? "the rollout could not finish",
  };
  const undone: ReleaseKey[] = [];
  const left: unknown[] = [];
  const kept: string[] = [];
  const changed = writes.flatMap(({ kind, key, response }) =>
    kind === "deployment" && response.changed ? key : [],
  );
  if (flags.json !== true) await printCrashOutput(context, client, changed).catch(() => undefined);
  for (const key of releases.toReversed()) {
    try {
      const attempt = () => undoRelease(lasting, key, { ...undo, from: key.number, to: key.number - 1 });
      const first = await attempt();
      if (flags.json !== true)
        await context.console.writeError(withoutControlChars(formatUndo(first.plan, first.number)));
      // A held update or an interrupted write may have taken effect during the first attempt.
      left.push(...failuresOf(await attempt()));
      kept.push(...first.plan.kept.map(({ name }) => name));
      undone.push({ ...key, number: first.number });
    } catch (error) {
      const message = `release ${key.number} of ${key.application} was not undone`;
      left.push(
        error,
        new CommandFailure({
          code: "failed",
          message,
          next: `${undoCommand(key, key.number - 1)} undoes it and any later release`,
        }),
      );
    }
  }
  if (left.length === 0 && !context.console.interrupted.aborted)
    await waitWithProgress(context, Math.max(timeout, waitTimeoutMsDefault), (wait) =>
      waitForReleases(lasting, undone, { ...wait, work: { seenMs: 0 } }),
    ).catch((error: unknown) => left.push(error));
  if (left.length > 0) throw new SeveralFailures([...failures, ...left]);
  const except = kept.length === 0 ? "" : `, except for ${kept.join(", ")}`;
  // The advice of a refusal still applies. The advice of a wait describes the state before the undo.
  const next = (own: string | undefined): string =>
    `the release was undone${except}; ${(refusals.length > 0 && !applied.isCutOff && own) || "fix the cause, then apply again"}`;
  throw new SeveralFailures(
    problems.map((problem) => new CommandFailure(withNext(problem, next(problem.next)))),
  );
}
