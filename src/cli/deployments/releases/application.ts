/** `muster rollout history` and `muster rollout undo` for a whole application. */
import { readReleases } from "../../../applying/releases/history.ts";
import { expectedVersions, waitForVersions } from "../../../applying/releases/progress.ts";
import { readHistory, type ReleaseKey, updateRelease } from "../../../applying/releases/stored.ts";
import { undoRelease, type Undone } from "../../../applying/releases/undo.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { WaitOptions } from "../../../client/waiting/wait.ts";
import { formatAge } from "../../../format/duration.ts";
import { formatChanges, formatCommit, formatOutcome, releaseCommand } from "../../../format/releases.ts";
import { formatName, formatSubject } from "../../../format/volume-names.ts";
import type { ApplicationKey, UndoPlan } from "../../../model/deployment/release.ts";
import { shortList } from "../../../model/short-list.ts";
import { show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { SeveralFailures } from "../../terminal/failure.ts";
import { formatTable } from "../../terminal/table.ts";
import { prepareGitopsNotes } from "../gitops-notes.ts";
import { waitWithProgress } from "../wait-with-progress.ts";
import type { WriteFlags } from "../writes.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import type { PollHistory } from "../../../client/waiting/poll-history.ts";

export async function showReleases(
  context: CliContext,
  client: MusterClient,
  key: ApplicationKey,
  flags: { readonly json?: true },
): Promise<void> {
  const releases = await readReleases(client, key);
  if (releases.length === 0)
    throw new CommandFailure({
      code: "not-found",
      message: `the application ${key.namespace}/${key.application} has no recorded release`,
      next: "check the name and the namespace; each muster apply that changes an application records a release, but a fleet backup omits them",
    });
  const rows = releases.map((one) => [
    `${one.number}`,
    one.author === undefined ? "-" : `${formatAge(Date.now() - one.atMs)} ago`,
    one.author ?? "-",
    formatCommit(one.commit),
    shortList(one.changed.map(formatName), 4) || "-",
    formatOutcome(one),
  ]);
  // The table is enough for a record that has only names.
  const details = releases
    .filter(({ changes }) => changes.some(({ action, fields }) => action !== "change" || fields.length > 0))
    .flatMap((one) => formatChanges(one).map((line) => `release ${one.number} ${line}\n`));
  const table = formatTable(["RELEASE", "APPLIED", "BY", "COMMIT", "CHANGED", "OUTCOME"], rows);
  // The table comes last, so that the last line is the newest release.
  await show(context, flags, releases, () =>
    details.length === 0 ? table : `${details.join("")}\n${table}`,
  );
}

export async function undoApplication(
  context: CliContext,
  client: MusterClient,
  key: ApplicationKey,
  flags: WriteFlags & { readonly to?: number },
): Promise<void> {
  const noteGitops = await prepareGitopsNotes(context, flags, client, [{ ...key, name: key.application }]);
  const undone = await undoRelease(client, key, { ...flags, author: await authorOf(context, client) });
  const { plan, number } = undone;
  await show(context, flags, { ...plan, number }, () => formatUndo(plan, number));
  await noteGitops(
    plan.steps.map(({ name }) => ({ key: { ...key, name }, response: { changed: true, notes: [] } })),
  );
  const failures = failuresOf(undone);
  if (flags.wait === true && undone.refusals.length === 0)
    await waitWithProgress(context, flags.timeout, (wait) =>
      waitForReleases(client, [{ ...key, number }], wait),
    );
  if (failures.length > 0) throw new SeveralFailures(failures);
  if (flags.wait === true && flags.json !== true && plan.steps.length > 0)
    await context.console.write(`application ${key.application}: the undo is complete\n`);
}

/** Under sudo, the agent knows the caller only as root. */
export async function authorOf({ env }: CliContext, client: MusterClient): Promise<string> {
  const { caller } = await client.self();
  return (caller === "root" && env["SUDO_USER"]) || caller;
}

/** Records the success, so that a later outage does not change the outcome. */
export async function waitForReleases(
  client: MusterClient,
  keys: readonly ReleaseKey[],
  wait: WaitOptions,
  polls?: PollHistory,
): Promise<void> {
  await waitForVersions(client, await recordedVersions(client, keys), wait, polls);
  for (const key of keys)
    await updateRelease(client, key, ({ outcome }) =>
      outcome === "failed" ? {} : { outcome: "succeeded" },
    ).catch(ignoreRefusal);
}

async function recordedVersions(client: MusterClient, keys: readonly ReleaseKey[]) {
  const versions = keys.map(async (key) =>
    (await readHistory(client, key)).history.flatMap((one) =>
      one.number === key.number ? expectedVersions(key.namespace, one) : [],
    ),
  );
  return (await Promise.all(versions)).flat();
}

export function undoCommand(key: ApplicationKey, to?: number): string {
  return `${releaseCommand("undo", key)}${to === undefined ? "" : ` --to ${to}`}`;
}

export function failuresOf({ plan, refusals }: Undone): readonly unknown[] {
  if (refusals.length === 0 && !plan.kept.some(({ isBlocked }) => isBlocked)) return [];
  const message = `the undo of ${plan.namespace}/${plan.application} is incomplete`;
  const next =
    refusals.length === 0
      ? 'apply the earlier files to restore the deployments that are listed as "not undone"'
      : `${undoCommand(plan, plan.to)} tries the rest again`;
  return [...refusals, new CommandFailure({ code: "failed", message, next })];
}

export function formatUndo(
  { namespace, application, from, to, steps, kept }: UndoPlan,
  number: number,
): string {
  const target = to === 0 ? "its state before the installation" : `release ${to}`;
  const lines = [
    number === from && steps.length === 0
      ? `application ${application}: already returned to ${target}; --to chooses another release`
      : `application ${application}: returning to ${target}, as release ${number}`,
    ...steps.map(({ name, text }) => `  ${formatSubject({ namespace, name })} ${text}`),
    ...kept.map(({ name, text }) => `  not undone: ${formatSubject({ namespace, name })} ${text}`),
  ];
  return `${lines.join("\n")}\n`;
}
