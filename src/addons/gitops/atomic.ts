/**
 * `atomic=true`: watches the release of a commit, and undoes it if a part fails. Each round takes one step and
 * saves it in the status, so another instance of the add-on can continue.
 */
import { readReleases } from "../../applying/releases/history.ts";
import { undoRelease } from "../../applying/releases/undo.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { RunContext } from "../addon.ts";
import { isCausedByCommit, linesOf, shortened } from "./errors.ts";
import { intervalMs } from "./interval.ts";
import type { Save, Status } from "./status.ts";
import { sourceOf } from "./declarations.ts";

export const releaseAuthor = "GitOps";
export const timeoutDefault = "10m";

type Watch = NonNullable<Status["watch"]>;

/** Clears `watch` in the status once the release has succeeded or is undone. */
export async function watchRelease(
  running: RunContext,
  { watch, commit, faults }: Status,
  save: Save,
): Promise<void> {
  if (watch === undefined) return;
  if (running.values["atomic"] !== "true") return save({ watch: undefined });
  if (watch.undo !== undefined) return undo(running, watch, watch.undo, faults, save);
  const { client, self, values } = running;
  const last = (await readReleases(client, { ...self, application: self.name })).at(-1);
  const isOwn =
    last !== undefined &&
    last.author === releaseAuthor &&
    last.commit?.id === commit?.id &&
    last.undoTo === undefined;
  if (!isOwn || last.outcome === "succeeded" || last.outcome === "replaced")
    return save({ watch: undefined, ...(watch.isWritten && { outcome: "applied" }) });
  const timeout = values["timeout"] ?? timeoutDefault;
  const number = last.number;
  // Before all writes are made, a failure may be a leader that did not respond. The next round tries again.
  if (last.outcome === "failed" && watch.isWritten)
    return undo(running, watch, { number, cause: last.cause ?? "a deployment failed" }, faults, save);
  if (Date.now() - (await timeoutStartMs(running, watch, last.changed)) >= intervalMs(timeout))
    return undo(
      running,
      watch,
      { number, cause: `the release was not complete after ${timeout}` },
      faults,
      save,
    );
}

/** A migration may take any time, so the timeout starts when the release's jobs have ended. */
async function timeoutStartMs(
  { client, self }: RunContext,
  watch: Watch,
  changed: readonly string[],
): Promise<number> {
  const ends = (await client.deployments(self.namespace))
    .filter(isKnown)
    .filter(({ name, spec }) => changed.includes(name) && !isScheduledJob(spec))
    .map(({ job, running }) => (job !== undefined && running > 0 ? Date.now() : (job?.last?.endedMs ?? 0)));
  return Math.max(watch.sinceMs, ...ends);
}

async function undo(
  { client, self, values }: RunContext,
  watch: Watch,
  failure: NonNullable<Watch["undo"]>,
  refused: readonly string[],
  save: Save,
): Promise<void> {
  const { number, cause } = failure;
  await save({ watch: { ...watch, undo: failure } }, true);
  const options = { from: number, to: number - 1, author: releaseAuthor, cause };
  const { plan, refusals } = await undoRelease(client, { ...self, application: self.name }, options).catch(
    (error: unknown) => ({ plan: undefined, refusals: [error] }),
  );
  if (!refusals.every((one) => isCausedByCommit(one) || (plan === undefined && hasCode(one, "changed"))))
    throw new AggregateError(refusals);
  const { kept = [] } = plan ?? {};
  const isComplete = refusals.length === 0 && !kept.some(({ isBlocked }) => isBlocked);
  const faults = [
    cause,
    ...refused,
    ...kept.map(({ name, text }) => `${name} ${text}`),
    ...refusals.flatMap(linesOf),
  ];
  await save({
    watch: undefined,
    outcome: isComplete ? "undone" : "partly-undone",
    faults: shortened(faults),
    failed: [],
    source: sourceOf(values),
  });
}
