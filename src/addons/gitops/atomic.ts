/**
 * `atomic=true`: watches the release of a commit, and undoes it if a part fails. Each round takes one step and
 * saves it in the status, so another instance of the add-on can continue.
 */
import { expectedVersions, readProgress } from "../../applying/releases/progress.ts";
import { readHistory, updateRelease } from "../../applying/releases/stored.ts";
import { undoRelease } from "../../applying/releases/undo.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { RunContext } from "../addon.ts";
import { isCausedByCommit, linesOf, shortened } from "./errors.ts";
import { intervalMs } from "./interval.ts";
import type { Save, Status } from "./status.ts";
import { sourceOf } from "./declarations.ts";
import { PollHistory } from "../../client/waiting/poll-history.ts";

export const releaseAuthor = "GitOps";
export const timeoutDefault = "10m";

type Watch = NonNullable<Status["watch"]>;

/** A branch may return to an earlier commit. That commit then gets a new release. */
export function releaseId(commit: Status["commit"], source: string): string {
  return `${commit?.id} ${commit?.seenMs} ${source}`;
}

/** Clears `watch` in the status once the release has succeeded or is undone. */
export async function watchRelease(
  running: RunContext,
  { watch, commit, faults, pauseVersion }: Status,
  save: Save,
): Promise<void> {
  if (watch === undefined) return;
  if (running.values["atomic"] !== "true") return save({ watch: undefined });
  if (watch.undo !== undefined) return undo(running, watch, watch.undo, faults, save);
  const { client, self, values } = running;
  const key = { namespace: self.namespace, application: self.name };
  const last = (await readHistory(client, key)).history.at(-1);
  // After a manual undo the commit stays new, so that the add-on applies it atomically again.
  if (last?.source?.startsWith(releaseId(commit, "")) !== true || last.outcome === "succeeded")
    return save({
      watch: undefined,
      ...(watch.isWritten && last?.undoTo === undefined && { outcome: "applied" }),
    });
  const { number, deployments, atMs } = last;
  const fail = (cause: string) => undo(running, watch, { number, cause }, faults, save);
  if (watch.isWritten && faults.length > 0) return fail("a change was refused");
  let isAllowed = false;
  // The recorded outcome may be that of an attempt whose writes took effect without a response.
  if (watch.isWritten || (last.outcome === "in-progress" && faults.length === 0)) {
    // An outage that began during a long pause is not the fault of the release.
    const ageMs = pauseVersion === undefined ? 0 : Date.now() - atMs;
    const kept = pollHistories.get(client);
    const polls = kept?.number === number ? kept.polls : new PollHistory();
    pollHistories.set(client, { number, polls });
    const parts = await Promise.all(
      expectedVersions(self.namespace, last).map((one) => readProgress(client, [one], ageMs, polls)),
    );
    const failed = parts.find(({ outcome }) => outcome === "failed");
    if (failed !== undefined) return fail(failed.cause ?? "a deployment failed");
    if (parts.every(({ outcome }) => outcome !== "in-progress")) {
      await updateRelease(client, { ...key, number }, () => ({ outcome: "succeeded", cause: undefined }));
      return save({ watch: undefined, ...(watch.isWritten && { outcome: "applied" }) });
    }
    // An explicit timeout includes a slow start. An undo would also have to wait for a stopping replica.
    isAllowed = parts.some(
      ({ allowance }) => allowance?.step === "stop" || (allowance && values["timeout"] === undefined),
    );
  }
  const timeout = values["timeout"] ?? timeoutDefault;
  const changed = deployments.map(({ name }) => name);
  if ((await waitedMs(running, watch, changed, isAllowed)) >= intervalMs(timeout))
    return fail(`the release was not complete after ${timeout}`);
}

/** The polls of the release that each add-on waits for, by its client. */
const pollHistories = new WeakMap<
  RunContext["client"],
  { readonly number: number; readonly polls: PollHistory }
>();

/** The current wait of each add-on, by its client. `since` is on the monotonic clock. */
const waits = new WeakMap<RunContext["client"], { readonly id: string; readonly since: number }>();

/**
 * Returns for how long this process has waited for the release. A step of the wall clock must not undo a release,
 * so a restart begins the wait again. A migration may take any time, so each job of the release does that too,
 * and so does a step for which the spec allows time (`isAllowed`).
 */
async function waitedMs(
  { client, self }: RunContext,
  watch: Watch,
  changed: readonly string[],
  isAllowed: boolean,
): Promise<number> {
  const jobs = (await client.deployments(self.namespace))
    .filter(isKnown)
    .filter(({ name, spec, job }) => job !== undefined && changed.includes(name) && !isScheduledJob(spec));
  const id = [watch.sinceMs, ...jobs.map(({ job }) => job?.last?.endedMs).toSorted()].join();
  const [before, now] = [waits.get(client), performance.now()];
  const since =
    before?.id === id && !isAllowed && jobs.every(({ running }) => running === 0) ? before.since : now;
  waits.set(client, { id, since });
  return now - since;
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
  const options = { from: number, to: number - 1, isAutomatic: true, author: releaseAuthor, cause };
  const key = { ...self, application: self.name };
  const { plan, refusals } = await undoRelease(client, key, options).catch((error: unknown) => ({
    plan: undefined,
    refusals: [error],
  }));
  if (!refusals.every((one) => isCausedByCommit(one) || (plan === undefined && hasCode(one, "changed"))))
    throw new AggregateError(refusals);
  const { kept = [] } = plan ?? {};
  const isComplete = refusals.length === 0 && !kept.some(({ isBlocked }) => isBlocked);
  // An undo is recorded before its first write, so the history also shows an earlier, interrupted attempt.
  const hasBegun =
    plan !== undefined || (await readHistory(client, key)).history.at(-1)?.undoTo === options.to;
  const faults = [
    cause,
    ...refused,
    ...kept.map(({ name, text }) => `${name} ${text}`),
    ...refusals.flatMap(linesOf),
  ];
  await save({
    watch: undefined,
    outcome: isComplete ? "undone" : hasBegun ? "partly-undone" : "not-undone",
    faults: shortened(faults),
    failed: [],
    source: sourceOf(values),
  });
}
