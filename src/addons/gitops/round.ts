/**
 * One reconcile round of the GitOps add-on. A round reads the status from the add-on's store, fetches the
 * repository, reads the fleet's deployments, and applies the differences, in that order.
 *
 * Before changing a deployment, a round does a compare-and-set on the status that it read before the fetch.
 * If two instances of the add-on run, that write fails for the instance that fetched an older commit. The
 * write also fails if the store has no quorum.
 *
 * A crash at any point is safe, because the next round derives the remaining work from the fleet's state.
 */
import { apply } from "../../applying/apply.ts";
import { compare, type Comparison, type Drift } from "../../applying/compare.ts";
import { findTemplate, recordCommits } from "../../client/queries/version-commits.ts";
import { errorMessage } from "../../model/error-message.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import type { RunContext } from "../addon.ts";
import type { Checkout } from "./checkout.ts";
import { decide } from "./decide.ts";
import { readCommit, refuseOtherManager, removedFrom, sourceOf } from "./declarations.ts";
import { readPause } from "./pause.ts";
import { readStatus, statusKey, statusLines, type Status, isUndone, type Save } from "./status.ts";
import type { Write } from "../../applying/changes.ts";
import { isHolderName, withVolumeNames, formatName } from "../../format/volume-names.ts";
import { isCausedByCommit, lineLengthMax, linesMax, linesOf, shortened } from "./errors.ts";
import { releaseAuthor, releaseId, watchRelease } from "./atomic.ts";
import { versionWorks } from "../../client/waiting/working.ts";
import { endedReachStart } from "../../applying/deployments/notes/ended-reach.ts";
import { openingStart } from "../../applying/deployments/notes/ports.ts";

const putBackMax = 10;
const isLasting = (note: string): boolean => note.startsWith(endedReachStart) || note.includes(openingStart);

/** Runs one round and returns the new status. Rejects if the store cannot be read or written. */
export async function round(running: RunContext, checkOut: () => Promise<Checkout>): Promise<Status> {
  const { client, self, log, signal } = running;
  let { status, version } = await readStatus(client, self, false);
  const save: Save = async (change, isFence = false) => {
    const next = { ...status, trouble: undefined, pauseVersion: undefined, ...change };
    if (!isFence && Bun.deepEquals(next, status)) return;
    const bytes = Buffer.from(JSON.stringify(next));
    const condition = version === undefined ? { ifAbsent: true } : { ifVersion: version };
    ({ version } = await client.stores.put(self, statusKey, bytes, condition));
    const logged = new Set(
      next.commit?.id === status.commit?.id ? statusLines({ ...status, putBack: [] }) : [],
    );
    const putBack = next.putBack.filter((one) => !status.putBack.includes(one));
    for (const line of statusLines({ ...next, putBack })) if (!logged.has(line)) log(line);
    if (next.pauseVersion !== status.pauseVersion)
      log(next.pauseVersion === undefined ? "resumed" : "paused");
    status = next;
  };
  const pauseVersion = await readPause(running);
  let isOfFetch = false;
  if (pauseVersion !== undefined) return save({ pauseVersion }).then(() => status);
  try {
    // The undo comes first, so that it also works while the repository is unreachable.
    await watchRelease(running, status, save);
    isOfFetch = true;
    const checkout = await checkOut();
    isOfFetch = false;
    await (mayApply(running, checkout, status) ? applyCommit(running, checkout, status, save) : save({}));
  } catch (error) {
    if (signal.aborted) throw error;
    await save({
      trouble: {
        sinceMs: status.trouble?.sinceMs ?? Date.now(),
        why: linesOf(error).join("; "),
        isOfFetch,
      },
    });
  }
  return status;
}

/** An atomic release ends before the next one begins, and a commit that was undone is not applied again. */
function mayApply({ values }: RunContext, checkout: Checkout, status: Status): boolean {
  const isSame = status.commit?.id === checkout.commit;
  if (status.watch !== undefined) return isSame && !status.watch.isWritten;
  return !(isUndone(status) && isSame && status.source === sourceOf(values) && values["atomic"] === "true");
}

async function applyCommit(
  running: RunContext,
  checkout: Checkout,
  before: Status,
  save: Save,
): Promise<void> {
  const { client, self, values, log } = running;
  const source = sourceOf(values);
  const known = before.commit?.id === checkout.commit ? before.commit : undefined;
  const commit = known ?? { id: checkout.commit, subject: checkout.subject, seenMs: Date.now() };
  const isWritten = before.outcome === "applied" || before.outcome === "partly";
  const isNew = known === undefined || before.source !== source || !isWritten;
  const isAtomic = isNew && values["atomic"] === "true";
  const release = { id: releaseId(commit, source), author: releaseAuthor, commit, isAtomic };
  try {
    const files = await readCommit(running, checkout.folder);
    const views = (await client.deployments(self.namespace))
      .filter(isKnown)
      .filter(({ status }) => status === "active");
    const options = { application: self.name, views, prune: values["prune"] !== "false", keepsPort: !isNew };
    const projects = await compare(client, files, options);
    const { specs, deployments: wanted, documents, pending } = projects;
    for (const one of [...wanted, ...documents]) refuseOtherManager(self, one, views);
    const owned = views.filter(({ name, spec }) => spec.application === self.name && name !== self.name);
    const removed = removedFrom(projects, owned, values, before.source);
    // Only the round that applies a commit finds the lasting notes, which must keep their place in the commit's record.
    const found = notesOf(projects, owned);
    const lasting = isNew ? [] : before.notes.filter((note) => isLasting(note) || found.includes(note));
    const notes = [...new Set([...lasting, ...found])];
    const { differing, declared, failed: all, waiting } = decide(wanted, before.failed, isNew);
    const failed = all.map((one) => ({ ...one, cause: one.cause.slice(0, 200) }));
    const faults = [...waiting, ...projects.waiting.map((line) => line.slice(0, lineLengthMax))];
    let { putBack, watch } = before;
    if (isAtomic && watch === undefined && failed.length + faults.length > 0)
      return await save({ commit, outcome: "refused", faults: shortened(faults), failed, notes });
    // A repeated attempt must not leave out a deployment whose leader does not respond.
    if (watch !== undefined && failed.length === 0 && faults.length > 0)
      return await save({ faults: shortened(faults) });
    // A rename looks like one removed and one new deployment. The old deployment is pruned only after a later
    // round sees the new one running. If the old deployment prevents the new one from starting, `apply`
    // deletes the old one immediately.
    const up = views
      .filter((view) => view.freshness.source === "steward" && versionWorks(view))
      .map(({ name }) => name);
    const starting = wanted
      .filter(({ name, has }) => has !== "same" || !up.includes(name))
      .map(({ name }) => name);
    const prune = removed.length > 0 && failed.length + faults.length === 0;
    const notYetPruned = new Set(removed.map(({ name }) => name));
    if (declared.length + pending.length > 0 || (prune && starting.length === 0)) {
      const isRetry = known !== undefined && before.outcome === "refused";
      if (isAtomic) watch ??= { sinceMs: Date.now(), isWritten: false };
      await save(
        isNew && !isRetry ? { commit, outcome: "applying", faults: [], failed, notes, watch } : { watch },
        true,
      );
      // `apply` can move a pruned deployment's host names without downtime only if the deployment that takes
      // them over is part of the same apply. So include every deployment that has a route.
      const movesHosts =
        prune &&
        starting.length === 0 &&
        owned.some(({ name, spec }) => notYetPruned.has(name) && spec.programs !== undefined);
      const declarations = specs
        .filter(({ name, programs }) => declared.includes(name) || (movesHosts && programs !== undefined))
        .map((spec) => ({ kind: "deployment", spec }) as const);
      const kept = [self, ...specs, ...projects.kept, ...documents];
      const fullyDeclared = new Set([deploymentName(self)]);
      const { writes, refusals, warnings } = await apply(
        client,
        { ...projects, declarations: [...pending, ...declarations], fullyDeclared, kept },
        {
          prune,
          // Reverting drift is not a release.
          ...((isNew || prune || before.outcome === "partly") && { release }),
          areRunning: async () => starting.length === 0,
        },
      );
      warnings.forEach((one) => log(withVolumeNames(one)));
      await recordVersions(running, checkout, writes, views);
      const isUntouched =
        isNew && before.watch === undefined && !writes.some(({ response }) => response.changed);
      if (refusals.some((one) => isUntouched || !isCausedByCommit(one))) throw new AggregateError(refusals);
      faults.push(...refusals.flatMap(linesOf));
      putBack = reportWrites(writes, [...differing, ...documents], { ...before, isNew }, log);
      for (const { key, end } of writes) if (end !== undefined) notYetPruned.delete(key.name);
    }
    const result = watch
      ? ({ outcome: "applying", faults: shortened(faults), watch: { ...watch, isWritten: true } } as const)
      : resultOf({ faults, failed }, [...notYetPruned], starting);
    await save({ ...result, commit, failed, notes, putBack, source });
  } catch (error) {
    if (!isNew || before.watch !== undefined || !isCausedByCommit(error)) throw error;
    const faults = linesOf(error).slice(0, linesMax);
    await save({ commit, watch: undefined, outcome: "refused", notes: [], faults });
  }
}

/** Logs the commit's writes, and returns `putBack` with the writes that reverted drift. */
function reportWrites(
  writes: readonly Write[],
  changes: readonly Drift[],
  before: Status & { readonly isNew: boolean },
  log: (line: string) => void,
): Status["putBack"] {
  const putBack = [...before.putBack];
  for (const { key, response, end } of writes) {
    const one = changes.find(({ name }) => name === key.name);
    const wasPending = before.faults.some((fault) => fault.split(/[\s/:,]/).includes(key.name));
    if (end !== undefined) log(`${formatName(key.name)}: ${removalOf(key.name)}`);
    else if (one === undefined || !response.changed) continue;
    else if (before.isNew || wasPending)
      log(`${formatName(key.name)}: ${one.has === "nothing" ? "created" : "changed"}`);
    else putBack.push({ atMs: Date.now(), what: formatDrift(one) });
  }
  return putBack.slice(-putBackMax);
}

function resultOf(
  { faults, failed }: Pick<Status, "faults" | "failed">,
  notYetPruned: readonly string[],
  starting: readonly string[],
): Partial<Status> {
  const isClean = faults.length + failed.length === 0;
  const condition = isClean ? `these are running: ${starting.join(", ")}` : "the rest is applied";
  const waits = shortened(notYetPruned.map((name) => `${name} will be ${removalOf(name)} once ${condition}`));
  return {
    outcome: isClean && waits.length === 0 ? "applied" : "partly",
    faults: [...faults, ...waits].slice(0, linesMax),
    isOnlyWaiting: isClean && waits.length > 0,
  };
}

/** Records the commit of each new version. The record only informs users, so a failure does not stop the round. */
async function recordVersions(
  { client, self, log }: RunContext,
  { commit: id, subject }: Checkout,
  writes: readonly Write[],
  before: readonly DeploymentView[],
): Promise<void> {
  const added = writes
    .filter((write) => write.kind === "deployment")
    .filter(({ end, response }) => end === undefined && response.changed)
    .map(({ key, response }) => ({ name: key.name, templateHash: response.templateHash, id, subject }))
    .filter(({ name, templateHash }) => findTemplate(before, name, templateHash) === undefined);
  await recordCommits(client, self, added).catch((error: unknown) =>
    log(`cannot record the commit of the new versions: ${errorMessage(error)}`),
  );
}

function notesOf({ notes, off }: Comparison, owned: readonly DeploymentView[]): string[] {
  const disabled = owned
    .filter(({ name }) => off.some((key) => key.name === name))
    .map(({ name }) => `${name} is disabled by its Compose profiles, so it is neither changed nor deleted`);
  return shortened([...notes, ...disabled]);
}

/** A pruned volume keeps its data. */
function removalOf(name: string): string {
  return isHolderName(name) ? "unmounted" : "deleted";
}

function formatDrift({ name, has, fields }: Drift): string {
  return `${name}, ${has === "nothing" ? "which was deleted" : `changed in ${fields.join(", ")}`}`.slice(
    0,
    lineLengthMax,
  );
}
